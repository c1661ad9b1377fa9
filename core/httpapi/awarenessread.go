package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"ursula/core/awareness"
	"ursula/core/base/dirty"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/sse"
)

// awarenessType is the content type of every awareness channel.
const awarenessType = "application/octet-stream"

// awarenessReader serves the GETs of awareness channels.
type awarenessReader struct {
	hub       *awareness.Hub
	admitLive func(context.Context, *access.Grant) error
	events    eventResponder
	responses *memory
	cursors   cursors
	longPoll  time.Duration
	heartbeat time.Duration
}

// channelRead is one GET of a channel.
type channelRead struct {
	*awarenessReader
	query  query
	reader *awareness.Reader
	woken  chan struct{}
}

// get serves a GET, and returns when the response has ended. If it returns an error, it has written
// nothing.
func (h *awarenessReader) get(w http.ResponseWriter, r *http.Request, key awareness.Key, grant *access.Grant) error {
	q, err := parseChannelQuery(r)
	if err != nil {
		return err
	}
	if q.mode != catchUp {
		streams, err := takeLiveStream(w, r)
		if err != nil {
			return err
		}
		defer streams.release()
		if err := h.admitLive(r.Context(), grant); err != nil {
			return err
		}
	}
	q.grant = *grant
	c := &channelRead{awarenessReader: h, query: q, woken: make(chan struct{}, 1)}
	read := awareness.Read{Client: grant.Client, Key: key, From: q.channelStart(), Fresh: q.mode != longPoll, Wake: func() { dirty.Wake(c.woken) }}
	if c.reader, err = h.hub.Open(r.Context(), read); err != nil {
		return err
	}
	defer c.reader.Close()
	switch q.mode {
	case events:
		w.Header()[hSSEDataEncoding] = []string{"base64"}
		h.events.respond(w, r, grant, c.sendEvents)
		return nil
	case longPoll:
		return c.poll(w, r)
	}
	w, stop := untilRevoked(w, q.grant, nil)
	defer stop()
	return c.write(w, r, c.next(maxPoll))
}

func parseChannelQuery(r *http.Request) (query, error) {
	q, err := parseQuery(r.URL.RawQuery)
	switch {
	case err != nil:
	case q.records != recordQuery{}:
		err = fmt.Errorf("%w: an awareness channel has no records", errParameter)
	case q.mode == events:
		err = q.resume(r.Header)
	}
	return q, err
}

// channelStart returns the position at which a read of a channel starts.
func (q *query) channelStart() uint64 {
	if q.now {
		return awareness.Now
	}
	return q.from.Position
}

// next returns the next batch of messages, bounded by limit and by the client's max_bytes.
func (c *channelRead) next(limit uint64) awareness.Batch {
	return c.reader.Next(int(min(limit, cmp.Or(c.query.limit, limit))))
}

// poll responds as soon as there is a message, or without one when the long-poll has to end.
func (c *channelRead) poll(w http.ResponseWriter, r *http.Request) error {
	tracker := c.events.tracker
	liveCtx := tracker.beginLive()
	defer tracker.endLive()
	timeout := time.NewTimer(capAtExpiry(min(c.longPoll, cmp.Or(c.query.timeout, c.longPoll)), c.query.grant))
	defer timeout.Stop()
	w, stop := untilRevoked(w, c.query.grant, func() { timeout.Reset(0) })
	defer stop()
	defer conns.OnHangup(r.Context(), func() { timeout.Reset(0) })()
	batch := c.next(maxPoll)
	for waits := true; waits && batch.Bytes == 0 && !batch.Dropped; {
		select {
		case <-c.woken:
			batch = c.next(maxPoll)
		case <-timeout.C:
			waits = false
		case <-liveCtx.Done():
			waits = false
		case <-r.Context().Done():
			return r.Context().Err()
		}
	}
	tracker.dismisser.closeIfDismissed(w.Header(), r)
	w.Header()[hStreamCursor] = formatCursor(c.cursors.next(c.query.cursor, c.reader.Position()))
	return c.write(w, r, batch)
}

func (c *channelRead) write(w http.ResponseWriter, r *http.Request, batch awareness.Batch) error {
	mem, err := c.reserve(r.Context(), batch.Bytes)
	defer mem.release()
	if err != nil {
		return err
	}
	head := w.Header()
	if !batch.More {
		head[hStreamUpToDate] = yes
	}
	if batch.Bytes == 0 && c.query.mode == longPoll {
		writePosition(w, http.StatusNoContent, c.reader.Position())
		return nil
	}
	body := make([]byte, 0, batch.Bytes)
	for _, m := range batch.Messages {
		body = append(body, m.Data...)
	}
	setContentType(head, awarenessType)
	setUint(head, "Content-Length", uint64(len(body)))
	writePosition(w, http.StatusOK, c.reader.Position())
	sendBody(w, r, &mem, body)
	return nil
}

// reserve charges the client for the memory of a response. The caller releases the result, also
// after an error.
func (c *channelRead) reserve(ctx context.Context, bytes int) (reservation, error) {
	mem := reservation{memory: c.responses, client: c.query.grant.Client, isLarge: bytes > smallBody}
	err := mem.growTo(ctx, int64(bytes))
	return mem, err
}

// sendEvents sends the messages as SSE events, until the connection has to end or the channel is
// dropped.
func (c *channelRead) sendEvents(ctx context.Context, to eventWire) {
	rotate, heartbeat := time.NewTimer(c.events.conns.lifetime()), time.NewTicker(c.heartbeat)
	defer rotate.Stop()
	defer heartbeat.Stop()
	open := c.sendBatch(ctx, to, sse.First)
	for open && ctx.Err() == nil {
		select {
		case <-c.woken:
			open = c.sendBatch(ctx, to, "")
		case <-heartbeat.C:
			open = to.send([]byte(":\n\n")) == nil
		case <-rotate.C:
			open = false
		case <-ctx.Done():
		}
	}
	_ = to.send([]byte(sse.Last + "\n")) // the response ends either way
}

// sendBatch sends a prefix, the next messages and a control event. It reports whether the response
// may go on.
func (c *channelRead) sendBatch(ctx context.Context, to eventWire, prefix string) bool {
	batch := c.next(awareness.MaxMessage)
	if batch.More {
		dirty.Wake(c.woken)
	}
	if batch.Bytes == 0 && prefix == "" {
		return !batch.Dropped
	}
	size := batch.Bytes*4/3 + awarenessEventOverhead
	_, compressed := to.(*zipWire)
	mem, err := c.reserve(ctx, int(writeMemory(size, compressed)))
	defer mem.release()
	if err != nil {
		return false
	}
	out, next := append(make([]byte, 0, size), prefix...), channelOffset(c.reader.Position())
	if batch.Bytes > 0 {
		parts := make([][]byte, len(batch.Messages))
		for i, m := range batch.Messages {
			parts[i] = m.Data
		}
		out = sse.AppendData(out, sse.Base64, parts, next)
	}
	out = sse.AppendControl(out, sse.Control{Next: next, Cursor: c.cursors.next(c.query.cursor, next.Position), UpToDate: !batch.More})
	mem.markProgress(to)
	return to.send(out) == nil && !mem.endTransfer() && !batch.Dropped
}

// awarenessEventOverhead is an upper bound on the size of an SSE data event and its control event,
// excluding the payload.
const awarenessEventOverhead = 256
