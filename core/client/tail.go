package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
)

// Mode is how a live reader waits for new bytes.
type Mode int

// Modes of a live reader.
const (
	// Auto uses LongPoll for text/* streams, because SSE does not preserve carriage returns, and
	// SSE for all others.
	Auto Mode = iota
	SSE
	LongPoll
)

// Tail reads from an offset and then follows the stream until it is closed. If the context ends or
// a request fails permanently, the error is the last element. After a lost connection it resumes
// after the last batch. An empty batch means that the reader is up to date, or that the stream was
// closed. The caller may stop early.
func (s *Stream) Tail(ctx context.Context, from Offset, mode Mode) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		f := &liveReader{stream: s, at: from, retries: s.retries(), yield: func(b Batch) bool { return yield(b, nil) }}
		s.warnOfPool()
		defer f.close()
		if err := f.tail(ctx, mode); err != nil {
			yield(Batch{}, err)
		}
	}
}

// liveReader follows a stream across reconnects.
//
// Invariant: exactly the bytes before at have been yielded.
type liveReader struct {
	stream  *Stream
	at      Offset
	cursor  string // last one from the server, echoed so that caches do not replay stale responses
	retries retries
	yield   func(Batch) bool

	link      link   // limits SSE events
	closePool func() // nil unless stream has its own connection
}

func (f *liveReader) close() {
	if f.closePool != nil {
		f.closePool()
	}
}

// errEnd ends a live read normally: the stream is closed, or the caller has stopped iterating.
var errEnd = errors.New("end of tail")

// tail runs the reconnect loop.
func (f *liveReader) tail(ctx context.Context, mode Mode) error {
	wait, err := f.prepare(ctx, mode)
	for err == nil {
		if err = wait(ctx); err == nil || errors.Is(err, errEnd) {
			continue
		}
		err = f.retries.failed(ctx, err)
	}
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

// prepare chooses SSE or long-poll by the stream's content type, and resolves Now to an offset.
// That must precede the first connection: if it broke, the next one would skip the bytes appended
// in between.
func (f *liveReader) prepare(ctx context.Context, mode Mode) (func(context.Context) error, error) {
	info, err := f.stream.Head(ctx)
	if err != nil {
		return nil, err
	}
	if f.at == Now {
		f.at = info.Next
	}
	text := strings.HasPrefix(info.ContentType, "text/")
	if mode == LongPoll || mode == Auto && text {
		return f.longPoll, nil
	}
	return f.sse, nil
}

func (f *liveReader) query(live string) url.Values {
	q := readQuery(f.at, f.link.atMost(f.stream.pageBytes))
	q.Set("live", live)
	if f.cursor != "" {
		q.Set("cursor", f.cursor)
	}
	return q
}

// deliver yields a batch that the server has confirmed, and advances past it.
func (f *liveReader) deliver(b Batch, cursor string, response http.Header) error {
	b.First = cmp.Or(b.First, firstOffset(f.at, response))
	if err := checkNotRewound(f.at, b.Next); err != nil {
		return err
	}
	f.retries.worked()
	f.at, f.cursor = b.Next, cursor
	if !f.yield(b) || b.Closed {
		return errEnd
	}
	return nil
}

// classifyEnd returns nil if a live connection ended normally. The server may close it after any
// confirmed batch. A close before the first is a failure, or the reader would spin. An idle
// connection is replaced, since it may be dead, but is not a failure.
func classifyEnd(err error, confirmed bool) error {
	if errors.Is(err, io.EOF) && confirmed || errors.Is(err, errIdle) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// longPoll makes one request. A 204 does not advance the reader, whatever tail it reports: bytes
// may have arrived as it was written.
func (f *liveReader) longPoll(ctx context.Context) error {
	resp, err := f.stream.send(ctx, request{
		op: "tail", method: http.MethodGet, query: f.query("long-poll"),
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.ProtoMajor == 1 { // HTTP/2 shares its connections
		if own, closePool := f.stream.withOwnConnection(); own != nil {
			f.stream, f.closePool = own, closePool
		}
	}
	cursor := resp.Header.Get(headerCursor)
	if resp.StatusCode == http.StatusNoContent {
		return f.deliver(Batch{Next: f.at, UpToDate: true, Closed: isTrue(resp.Header, headerClosed)}, cursor, resp.Header)
	}
	b, err := f.stream.dataBatch(resp)
	if cut, ok := errors.AsType[*cutError](err); ok && cut.received >= 2*smallestPiece {
		b, err = f.stream.retryPage(ctx, &f.retries, f.at, f.stream.pageBytes, err)
		b.Offsets, b.Snapshot = false, "" // as in every live batch
	}
	if err == nil && b.Next == f.at && !b.Closed {
		err = io.ErrNoProgress // tried again after a pause, or the reader would spin
	}
	if err != nil {
		return err
	}
	return f.deliver(b, cursor, resp.Header)
}

// control is the event that confirms the data before it.
type control struct {
	Next     Offset `json:"streamNextOffset"`
	Cursor   string `json:"streamCursor"`
	UpToDate bool   `json:"upToDate"`
	Closed   bool   `json:"streamClosed"`
}

// sse reads one SSE connection to its end. Data is held back until its control event has
// come, so that a connection that breaks between the two loses nothing: the reader is
// still at the offset before the data.
func (f *liveReader) sse(ctx context.Context) error {
	resp, err := f.stream.send(ctx, request{
		op: "tail", method: http.MethodGet, query: f.query("sse"), confirms: isEventStream,
		header: http.Header{"Accept": {"text/event-stream"}, headerAcceptCoding: {"identity"}},
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	c := &sseConn{
		liveReader: f,
		header:     resp.Header,
		events:     newEventReader(resp.Body, f.stream.maxBatch*2),
		binary:     strings.EqualFold(resp.Header.Get(headerEncoding), "base64"),
	}
	from := f.at
	err = c.run()
	if f.at != from {
		f.link.worked()
	} else if err != nil { // the first event may be more than the link carries
		f.link.failed(&cutError{err, resp.Header, int64(len(c.pending)) + c.events.unfinished()})
	}
	return err
}

// sseConn is one SSE connection of a liveReader.
type sseConn struct {
	*liveReader
	header    http.Header
	events    *eventReader
	binary    bool
	pending   []byte // data without its control event yet
	confirmed bool   // a control event has come
}

func (c *sseConn) run() error {
	for {
		e, err := c.events.next()
		if errors.Is(err, errIdle) && c.pending != nil {
			return errStalled // the control event is due
		}
		if err != nil {
			return classifyEnd(err, c.confirmed && c.pending == nil)
		}
		switch e.name {
		case "data":
			err = c.buffer(e.data)
		case "control":
			err = c.confirm(e.data)
		}
		if err != nil {
			return err
		}
	}
}

// buffer adds a data event to the pending batch.
func (c *sseConn) buffer(data []byte) error {
	if c.binary {
		decoded, err := base64.StdEncoding.AppendDecode(nil, data) // skips line breaks
		if err != nil {
			return fmt.Errorf("%w: data event: %w", ErrProtocol, err)
		}
		data = decoded
	}
	c.pending = append(c.pending, data...)
	if int64(len(c.pending)) > c.stream.maxBatch {
		return fmt.Errorf("%w: no control event within %d bytes", ErrTooLarge, c.stream.maxBatch)
	}
	return nil
}

// confirm handles a control event by delivering the pending batch.
func (c *sseConn) confirm(data []byte) error {
	var k control
	if err := json.Unmarshal(data, &k); err != nil || k.Next == "" {
		return fmt.Errorf("%w: control event %.200q", ErrProtocol, data)
	}
	b := Batch{Data: c.pending, Next: k.Next, UpToDate: k.UpToDate || k.Closed, Closed: k.Closed}
	c.pending, c.confirmed = nil, true
	return c.deliver(b, k.Cursor, c.header)
}
