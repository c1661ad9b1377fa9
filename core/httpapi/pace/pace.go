// Package pace limits how slowly a client may send a request body and read a response.
//
// Each kilobyte of a request body must arrive within 30 seconds, and the whole body within ten
// minutes. So a short body may arrive slowly, over a bad link or from a program that generates it
// gradually. A long one needs more than a kilobyte every 30 seconds to finish in time. Reading a
// body that is too slow fails with os.ErrDeadlineExceeded.
//
// Pacer.Handler enforces this for any http.Handler. It also limits the time spent discarding a body
// that the handler did not read. Servers that do not use net/http enforce the limits with a
// Deadline. A Pacer also limits how many bodies the server waits for at the same time.
//
// A client must read some bytes of a response every 30 seconds. Otherwise the server closes the
// connection or, over HTTP/2, aborts only that response.
package pace

import (
	"container/list"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"ursula/core/base/fair"
	"ursula/core/httpapi/conns"
)

// Pacer enforces Limits on the request bodies of one or several servers.
//
// It also limits how many bodies may be waiting for more bytes at a time, so that clients that send
// nothing cannot block others. At that limit, the Pacer aborts a body to make room. It picks the
// client with the most waiting bodies in a sample (see sampleSize), and aborts that client's
// longest-waiting body.
type Pacer struct {
	limits    Limits
	maxBodies int

	mu      sync.Mutex
	awaited list.List // the Interrupter of each waiting body, longest wait first
}

// Interrupter is a request body that another goroutine can abort, which makes reads of the body
// fail. Its methods must not block.
type Interrupter interface {
	Interrupt()
	Client() string // the client that sends the body, as returned by conns.Conn.Client
}

// When too many request bodies are waiting for bytes, a Pacer must choose one to abort. To keep
// that cheap, it examines only the sampleSize bodies that have waited longest. It aborts a body of
// the client that has the most bodies in this sample.
const sampleSize = 64

// New returns a Pacer that enforces the given limits. At most maxBodies request bodies may be
// waiting for more bytes at the same time. If maxBodies is 0, any number may.
func New(limits Limits, maxBodies int) *Pacer { return &Pacer{limits: limits, maxBodies: maxBodies} }

// Begin returns the Deadline, under p's limits, for a request body that the server starts to wait
// for at the time now.
func (p *Pacer) Begin(now time.Time) Deadline { return Begin(p.limits, now) }

// Await records that a goroutine is about to wait for more bytes of the request body b. Pass the
// result to Done when the wait is over. If too many bodies are waiting, Await aborts one of the
// others. Likewise, a later Await may abort b until Done is called.
func (p *Pacer) Await(b Interrupter) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.maxBodies > 0 && p.awaited.Len() >= p.maxBodies {
		var sample fair.Sample[*list.Element]
		for e, n := p.awaited.Front(), 0; e != nil && n < sampleSize; e, n = e.Next(), n+1 {
			sample.Add(e.Value.(Interrupter).Client(), e)
		}
		oldest, _ := sample.Largest()
		p.awaited.Remove(oldest).(Interrupter).Interrupt()
	}
	return p.awaited.PushBack(b)
}

// Done records that a wait for bytes is over. e is the result of the Await call that began the
// wait.
func (p *Pacer) Done(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.awaited.Remove(e)
}

// Limits say how fast a request body must arrive. Each Step bytes must arrive within the duration
// Wait, and the whole body within the duration Total.
//
// Setting a connection's deadline is expensive, so the deadline is extended only if it would
// advance by at least a quarter of Wait. In the worst case, a client therefore has only three
// quarters of Wait for the next Step bytes.
type Limits struct {
	Step  int
	Wait  time.Duration
	Total time.Duration
}

// Default returns the standard limits for a request body. They are documented in
// docs/reference/limits.md.
func Default() Limits { return Limits{Step: 1 << 10, Wait: 30 * time.Second, Total: 10 * time.Minute} }

// Dropped returns the limits for discarding a request body that the handler did not read. The
// client may keep sending for 10 seconds after the response. Step is so large that only this total
// time matters.
func Dropped() Limits { return Limits{Step: 1 << 30, Wait: 10 * time.Second, Total: 10 * time.Second} }

// Deadline is the time by which more bytes of a request body must arrive. The zero value means that
// the wait for the body has not started.
type Deadline struct {
	limits Limits
	final  time.Time // deadline for the whole body
	next   time.Time
	needed int // bytes that must still arrive before the deadline next can be extended
}

// Begin returns the Deadline for a request body that the server starts to wait for at the time now.
func Begin(limits Limits, now time.Time) Deadline {
	return Deadline{limits: limits, final: now.Add(limits.Total), next: now.Add(limits.Wait), needed: limits.Step}
}

// Begun reports whether the wait for the body has started. It is false for the zero Deadline.
func (d *Deadline) Begun() bool { return !d.final.IsZero() }

// Time returns the current deadline.
func (d *Deadline) Time() time.Time { return d.next }

// Received records that n bytes of the body have arrived, and reports whether that moved the
// deadline. If so, the caller must set the new deadline on the connection. Setting it is expensive,
// so Received moves the deadline only if it would advance by at least a quarter of Limits.Wait.
func (d *Deadline) Received(n int) (moved bool) {
	d.needed -= n
	if d.needed > 0 {
		return false
	}
	d.needed = d.limits.Step
	next := time.Now().Add(d.limits.Wait)
	if next.After(d.final) {
		next = d.final
	}
	if next.Sub(d.next) < d.limits.Wait/4 {
		return false
	}
	d.next = next
	return true
}

// Handler wraps the handler of an http.Server, and limits how slowly clients may send request
// bodies. Over HTTP/2 it also limits how slowly they may read responses. Over HTTP/1, the
// connection must limit slow readers itself, by writing with the function Send.
//
// A handler may respond before the whole body has arrived. Over HTTP/1, the wrapper then reads and
// discards the rest of the body before the connection is closed. Closing it at once would cause a
// TCP reset, and a client that sends its whole request before it reads would never see the
// response. After a small body (see maxSkipped), the connection stays open for the next request.
func (p *Pacer) Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor > 1 {
			w = newResponse(w)
		}
		if r.ContentLength == 0 {
			h.ServeHTTP(w, r)
			return
		}
		b := p.newBody(w, r)
		// Make a copy, because net/http still needs the original r.Body.
		paced := r.WithContext(r.Context())
		paced.Body = b
		if r.ProtoMajor > 1 {
			h.ServeHTTP(w, paced)
			return
		}
		_ = b.conn.EnableFullDuplex()
		b.skippable = r.ContentLength > 0 && r.ContentLength <= maxSkipped && r.Header["Expect"] == nil
		if !b.skippable {
			b.closeUnread[0] = "close"
			// The header is removed again once the body has been read completely.
			w.Header()["Connection"] = b.closeUnread[:]
		}
		h.ServeHTTP(w, paced)
		b.drop(w, r)
		if b.skippable && !b.isComplete() {
			closeAfterResponse(w)
		}
	})
}

// maxSkipped is the largest body that a handler may leave unread without ending the connection. It
// is also the largest that package lean accepts.
const maxSkipped = 64 << 10

// closeAfterResponse makes net/http close an HTTP/1 connection, even if the response's headers are
// already sent. In full-duplex mode it would otherwise parse the rest of a failed body as the next
// request. Exceeding a MaxBytesReader is the only way to force the close.
func closeAfterResponse(w http.ResponseWriter) {
	_, _ = http.MaxBytesReader(w, io.NopCloser(strings.NewReader("x")), 0).Read(make([]byte, 1))
}

// drop reads and discards the rest of the body. It does nothing if the client is still waiting for
// 100 Continue, because that client sends no body.
func (b *body) drop(w http.ResponseWriter, r *http.Request) {
	if b.hasEnded() || !b.begun && r.Header["Expect"] != nil {
		return
	}
	if _, err := w.Write(nil); errors.Is(err, http.ErrHijacked) {
		return
	}
	_ = b.conn.Flush()
	_ = b.conn.SetReadDeadline(time.Now().Add(Dropped().Wait))
	defer b.pacer.Done(b.pacer.Await(b))
	if _, err := io.Copy(io.Discard, b.ReadCloser); err == nil {
		b.complete()
	}
}

// body is a request body with a read deadline. The deadline is set before the handler runs, and not
// at the first Read, because the handler may never call Read. net/http then reads the body itself
// to discard it, and that read needs a deadline too.
type body struct {
	io.ReadCloser
	pacer    *Pacer
	request  *http.Request
	conn     *http.ResponseController
	header   http.Header // response header
	deadline Deadline

	// closeUnread backs the Connection header that Pacer.Handler sets; its address distinguishes it
	// from a handler's own.
	closeUnread [1]string
	left        int64 // bytes still to arrive; negative if unknown
	begun       bool  // Read was called

	// skippable means that, over HTTP/1, the connection stays open even if the handler does not
	// read the body.
	skippable bool

	mu        sync.Mutex
	ended     bool // complete or failed
	completed bool
}

func (p *Pacer) newBody(w http.ResponseWriter, r *http.Request) *body {
	b := &body{
		ReadCloser: r.Body, pacer: p, request: r, conn: http.NewResponseController(w), header: w.Header(),
		deadline: p.Begin(time.Now()), left: r.ContentLength,
	}
	_ = b.conn.SetReadDeadline(b.deadline.Time())
	return b
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	b.begun = true
	awaited := b.pacer.Await(b)
	n, err := b.ReadCloser.Read(p)
	b.pacer.Done(awaited)
	b.left -= int64(n)
	switch {
	case err == io.EOF || b.left == 0:
		if !b.complete() {
			b.fail()
		}
	case err != nil:
		b.fail()
	case b.deadline.Received(n) && !b.extend():
		b.fail()
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// Client implements Interrupter.
func (b *body) Client() string { return conns.From(b.request.Context()).Client() }

// fail marks the body as ended after a read error, so that nothing tries to read the rest. The
// response then tells the client that the connection ends.
func (b *body) fail() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.skippable && !b.completed {
		b.header.Set("Connection", "close")
	}
	b.ended = true
}

// complete records that the whole request body has arrived. It makes the connection usable for the
// next request:
//   - It removes the read deadline, which must not apply to the wait for that request.
//   - It deletes the "Connection: close" response header. Pacer.Handler sets that header in
//     advance, in case the handler responds without reading the whole of a large body.
//
// It returns false if the body has failed before.
func (b *body) complete() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.ended {
		b.ended, b.completed = true, true
		if value := b.header["Connection"]; len(value) > 0 && &value[0] == &b.closeUnread[0] {
			delete(b.header, "Connection")
		}
		_ = b.conn.SetReadDeadline(time.Time{})
	}
	return b.completed
}

// extend sets the connection's read deadline to the current value of b.deadline. It returns false,
// and sets nothing, if Interrupt has aborted the body.
func (b *body) extend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.ended {
		_ = b.conn.SetReadDeadline(b.deadline.Time())
	}
	return !b.ended
}

func (b *body) hasEnded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ended
}

func (b *body) isComplete() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.completed
}

// Interrupt makes all later reads fail as if the body was too slow. It may be called
// concurrently, and does nothing if the body is complete.
func (b *body) Interrupt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.ended {
		b.ended = true
		_ = b.conn.SetReadDeadline(time.Unix(1, 0))
	}
}

// A client must read at least minProgress bytes of a response in each period of length sendWait.
// Otherwise the write fails.
const (
	minProgress = 1 << 10
	sendWait    = 30 * time.Second
)

// Send writes parts to a connection and returns the number of bytes written. It returns
// os.ErrDeadlineExceeded if the client reads too slowly (see minProgress), or if another goroutine
// sets a write deadline in the past. Send modifies the slice parts. It sets its own write
// deadlines, and leaves the connection without one.
func Send(conn net.Conn, parts net.Buffers) (written int64, err error) {
	defer func() { _ = conn.SetWriteDeadline(time.Time{}) }()
	for {
		deadline := time.Now().Add(sendWait)
		if err := conn.SetWriteDeadline(deadline); err != nil {
			return written, err
		}
		taken, err := parts.WriteTo(conn)
		written += taken
		if taken < minProgress || !errors.Is(err, os.ErrDeadlineExceeded) || time.Now().Before(deadline) {
			return written, err
		}
	}
}

// response wraps the ResponseWriter of an HTTP/2 request, and makes writes fail if the client stops
// reading. A deadline on the connection would not detect that: HTTP/2 has flow control per
// response, so a client can stall one response while it keeps reading the connection.
type response struct {
	http.ResponseWriter
	stream *http.ResponseController
}

func newResponse(w http.ResponseWriter) *response {
	return &response{ResponseWriter: w, stream: http.NewResponseController(w)}
}

// writeChunk is how many bytes are written under one deadline.
const writeChunk = 16 << 10

// Write implements http.ResponseWriter. It sets a new write deadline for each writeChunk bytes. The
// last deadline stays set after Write returns, so it also applies to the bytes that net/http has
// only buffered.
func (r *response) Write(p []byte) (n int, err error) {
	for {
		_ = r.stream.SetWriteDeadline(time.Now().Add(sendWait))
		some, err := r.ResponseWriter.Write(p[n:min(len(p), n+writeChunk)])
		n += some
		if err != nil || n == len(p) {
			return n, err
		}
	}
}

// FlushError is the method that http.ResponseController.Flush calls. It sends all buffered bytes.
// Then it removes the write deadline, because the handler may wait for any length of time before it
// writes again.
func (r *response) FlushError() error {
	err := r.stream.Flush()
	_ = r.stream.SetWriteDeadline(time.Time{})
	return err
}

// Unwrap is for http.ResponseController.
func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }
