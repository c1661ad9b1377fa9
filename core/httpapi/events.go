package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
	"unicode/utf8"

	"ursula/core/base/buffer"
	"ursula/core/httpapi/renewal"
	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// sseHandler starts the live readers of SSE connections, and holds the state that they share.
type sseHandler struct {
	tracker   *requestTracker
	reader    store.Reader
	tails     Tails
	renewals  *renewal.Keeper
	conns     *sseConns
	heartbeat time.Duration
	pages     *pageWriter
	responses *memory
	buffers   *buffer.Pool
	frames    *frameEncoders
	cachings  *cachings
	cursors   cursors
}

// serve serves a GET in SSE mode. It returns an error only if it has sent nothing yet, so that the
// caller can respond with an HTTP status. An error that occurs later just closes the connection,
// and the client gets that error when it reconnects.
//
// If serve returns an error, the caller must call q.grant.End. Otherwise serve or its reader does
// when the response ends.
func (h *sseHandler) serve(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) error {
	f, page, err := h.openReader(w, r, name, q)
	if err != nil {
		return err
	}
	if f == nil {
		q.grant.End()
		return nil
	}
	f.liveCtx = h.tracker.beginLive()
	eventHeaders(w.Header(), h.cachings.of(w.Header(), q).events, f.enc.encoding, page)
	describeStart(w.Header(), page, q)
	f.enc.describeData(w.Header())
	f.zip = h.conns.negotiate(w.Header(), r)
	h.serveEvents(w, r, f, page)
	return nil
}

// openReader returns a live reader and its first page.
//
// A client may reconnect at the tail of a closed stream, with a Last-Event-ID that shows that it
// was already told of the closure. Nothing is left to send, so openReader itself responds with 204,
// and returns a nil reader and no error.
func (h *sseHandler) openReader(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) (*liveReader, *store.Page, error) {
	if err := q.resume(r.Header); err != nil {
		return nil, nil, err
	}
	watch, err := h.tails.Watch(name)
	if err != nil {
		return nil, nil, err
	}
	watch.Mark()
	q.limit = atLeastOneRune(q.limit)
	if q.records.envelope {
		q.records.maxRecords = 1
	}
	pages := new(store.CatchUp)
	page, err := pages.Read(r.Context(), h.reader, name, q.request(store.PieceBytes, h.pages.searches.of(q.grant.Client)))
	if err == nil {
		err = q.records.checkPage(page)
	}
	if err == nil && q.knowsEnd && startsAtEnd(page) {
		pages.Close()
		watch.Close()
		noMoreEvents(w, page)
		return nil, nil, nil
	}
	var mem reservation
	var enc eventEncoder
	if err == nil {
		q.lines = q.lines && page.Info.JSON
		if q.lines {
			// NDJSON uses the per-record encoder, which a nonzero maxRecords selects.
			q.records.maxRecords = cmp.Or(q.records.maxRecords, maxInteger)
		}
		enc = eventEncoder{
			frames:     h.frames,
			info:       page.Info,
			encoding:   sse.EncodingOf(page.Info.ContentType),
			limit:      q.limit,
			envelope:   q.records.envelope,
			lines:      q.lines,
			maxRecords: q.records.maxRecords,
		}
		mem, err = h.load(r.Context(), q.grant.Client, page, &enc, h.conns.compresses(r))
	}
	if err != nil {
		page.Release()
		pages.Close()
		watch.Close()
		return nil, nil, err
	}
	f := &liveReader{
		h:           h,
		watch:       watch,
		name:        name,
		pages:       pages,
		incarnation: page.Info.CurrentIncarnation(),
		mem:         mem,
		grant:       q.grant,
		enc:         enc,
	}
	if q.records.by != byOffset {
		f.enc.records = &sse.Records{First: page.Info.FirstRecord, Next: q.records.first}
	}
	if cursor := h.cursors.next(q.cursor, page.Next); q.cursor > 0 && cursor > h.cursors.interval() {
		f.enc.cursor = cursor
	}
	return f, page, nil
}

// load reserves memory for a page and for the buffer of its events, and reads its first piece. The
// caller releases the reservation.
func (h *sseHandler) load(
	ctx context.Context, client string, page *store.Page, enc *eventEncoder, compressed bool,
) (reservation, error) {
	buffer := h.bufferSize(enc.pageSize(page))
	return h.pages.load(ctx, client, page, h.pages.eventMemory(page, enc.maxRecords)+writeMemory(buffer, compressed))
}

// bufferSize returns the capacity of the buffer for events of the given size. Larger events pass
// through it in several writes.
func (h *sseHandler) bufferSize(events int) int { return h.buffers.Capacity(min(events, progressStep)) }

// atLeastOneRune raises a client's limit on the bytes of one SSE event to at least 4, the size of
// the longest UTF-8 character. Text events never split a character, so a smaller limit might leave
// no room for any data. A limit of 0 means no limit, and is returned unchanged.
func atLeastOneRune(limit uint64) uint64 {
	if limit == 0 {
		return 0
	}
	return max(limit, utf8.UTFMax)
}

// startsAtEnd reports whether a page begins at the end of a closed stream.
func startsAtEnd(page *store.Page) bool { return page.Closed() && page.Len() == 0 }

func eventHeaders(head http.Header, cache []string, encoding sse.Encoding, page *store.Page) {
	head["Content-Type"] = eventStream
	head["Cache-Control"] = cache
	vary(head, byLastEvent)
	head["X-Accel-Buffering"] = []string{"no"}
	if encoding == sse.Base64 {
		head[hSSEDataEncoding] = []string{"base64"}
	}
	if startsAtEnd(page) {
		setPosition(head, page)
	} else {
		advertiseRecords(head, &page.Info)
	}
}

// serveEvents starts to send SSE events to the live reader f, beginning with the given page.
//
// If takesRawWire, it hijacks the connection and returns at once, while f keeps sending in the
// background. net/http can then free the memory that it holds for the connection. Otherwise, or if
// hijacking is not supported, serveEvents returns only after the last event.
func (h *sseHandler) serveEvents(w http.ResponseWriter, r *http.Request, f *liveReader, page *store.Page) {
	if takesRawWire(r) {
		raw, err := h.conns.hijack(w)
		if err == nil {
			f.direct = raw.conn.Direct()
			f.startTimer()
			f.start(f.zip.wrap(h.conns.watch(raw, f.hangUp)), page)
			return
		}
		if !isUnsupported(err) {
			f.abandon(page)
			return
		}
	}
	w.WriteHeader(http.StatusOK)
	f.startTimer()
	defer context.AfterFunc(r.Context(), f.hangUp)()
	served := serveWire(w)
	f.start(f.zip.wrap(served), page)
	served.wait(r.Context())
}

// resume replaces the query's offset with the one in the Last-Event-ID header, if present. An
// EventSource reconnects with its original URL, so the offset in that URL is outdated.
func (q *query) resume(head http.Header) error {
	id, _ := header(head, hLastEventID)
	if id == "" {
		return nil
	}
	from, open, err := sse.ParseID(id)
	if err != nil {
		return fmt.Errorf("%w: Last-Event-ID: %w", errHeader, err)
	}
	q.from, q.explicit, q.now, q.knowsEnd = from, true, false, !open
	return nil
}

// noMoreEvents responds with 204, after which an EventSource does not reconnect.
func noMoreEvents(w http.ResponseWriter, page *store.Page) {
	defer page.Release()
	head := w.Header()
	head["Cache-Control"] = noStore
	vary(head, byLastEvent)
	setPosition(head, page)
	w.WriteHeader(http.StatusNoContent)
}

// isReconnect reports whether r is the automatic reconnect of a browser's EventSource: an SSE
// request with a Last-Event-ID header. Such a request needs special handling, because an
// EventSource gives up permanently on any status other than 200.
func isReconnect(r *http.Request) bool {
	if r.Method != http.MethodGet || r.Header[hLastEventID] == nil {
		return false
	}
	if t, err := parseTarget(r.URL); err == nil && t.part == partStreams {
		return isFollow(r)
	}
	q, err := parseQuery(r.URL.RawQuery)
	return err == nil && q.mode == events
}

// tryLater answers an EventSource that reconnects while the server temporarily cannot serve it. The
// response has status 200 and no events, so the EventSource tries again. After an error status it
// would give up.
func tryLater(w http.ResponseWriter) {
	head := w.Header()
	head["Content-Type"] = eventStream
	head["Cache-Control"] = unstoredEvents
	vary(head, byLastEvent)
	w.WriteHeader(http.StatusOK)
	_, _ = io.WriteString(w, sse.Later) // fails only if the client has left
}
