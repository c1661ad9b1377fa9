package httpapi

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"ursula/core/base/socket"
	"ursula/core/httpapi/eventzip"
	"ursula/core/httpapi/writev"
)

// wire is the transport over which SSE events reach one client: a hijacked connection or an
// http.ResponseWriter.
type wire interface {
	// send writes p now. It fails if the client has left or does not read.
	send(p []byte) error
	// begin writes the first bytes of an SSE event. A later call of send must complete the event.
	// If the connection ends while the event is incomplete, the client sees an error, and not a
	// normal end of the response.
	begin(p []byte) error
	// end ends the response.
	end()
}

// rawWire sends events directly over an HTTP/1.1 connection that was hijacked from net/http. This
// saves memory, because net/http keeps no buffers and no goroutine for a hijacked connection.
type rawWire struct {
	conn *writev.Conn
	// hangup watches for a disconnect; nil if awaitEnd does that instead (see sseConns.watch).
	hangup *socket.Hangup
}

func (c rawWire) send(p []byte) error { return c.conn.WriteWhole(p) }

func (c rawWire) begin(p []byte) error { return c.conn.WritePartial(p) }

// Interrupt makes a write fail if it is blocked on the client.
func (c rawWire) Interrupt() { _ = c.conn.SetWriteDeadline(time.Unix(1, 0)) }

func (c rawWire) end() {
	if c.hangup != nil {
		c.hangup.Forget()
	}
	_ = c.conn.Close()
}

// awaitEnd discards all bytes that the client sends, and runs the callback when the connection
// ends.
func (c rawWire) awaitEnd(gone func()) {
	defer gone()
	var scratch [16]byte
	for {
		if _, err := c.conn.Read(scratch[:]); err != nil {
			return
		}
	}
}

// sseConns holds the state that all SSE connections share, whether they read one stream or follow
// many streams.
type sseConns struct {
	hangups socket.Hangups // detects when HTTP/1.1 clients disconnect
	rotate  time.Duration
	now     func() time.Time
	random  func(n int) int

	compressor *eventzip.Compressor // nil if responses are never compressed
}

func newSSEConns(o *Options) *sseConns {
	s := &sseConns{rotate: o.Rotate, now: o.Now, random: o.Random}
	if o.CompressSSE && !o.Uncompressed {
		s.compressor = new(eventzip.Compressor)
	}
	return s
}

// lifetime returns how long a new SSE connection may stay open. The result is s.rotate, reduced at
// random by up to a tenth, so that clients do not all reconnect at the same time.
func (s *sseConns) lifetime() time.Duration {
	age := s.rotate
	if spread := int(age / 10 / time.Millisecond); spread > 0 {
		age -= time.Duration(s.random(spread)) * time.Millisecond
	}
	return age
}

// watch arranges for the callback to run when the client closes the connection. One shared
// goroutine watches all sockets. A connection that is not a socket gets its own goroutine.
func (s *sseConns) watch(c rawWire, gone func()) rawWire {
	raw, err := c.conn.Socket()
	if err == nil {
		c.hangup, err = s.hangups.Watch(raw, gone)
	}
	if err != nil {
		go c.awaitEnd(gone)
	}
	return c
}

// takesRawWire reports whether the SSE response to r may be sent without chunked encoding (see
// hijack). The Python library requests needs chunks, because it delivers any other body only in
// full blocks, by default of 512 bytes.
func takesRawWire(r *http.Request) bool {
	return r.ProtoMajor == 1 && !strings.HasPrefix(r.UserAgent(), "python-requests/")
}

// hijack takes over the connection from net/http, and writes the response headers. The error is
// http.ErrNotSupported if the connection cannot be hijacked, as with HTTP/2.
//
// The body is deliberately not chunked: it simply ends when the connection closes. So if this
// process dies, the client sees a complete response and reconnects. An unfinished chunked response
// would look like an error, after which many clients give up. The exception is a connection that
// ends in the middle of an SSE event. It ends with a TCP reset, so that the client does not accept
// the partial event.
func (s *sseConns) hijack(w http.ResponseWriter) (c rawWire, err error) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return c, err
	}
	head := w.Header()
	head["Date"] = []string{s.now().UTC().Format(http.TimeFormat)}
	head["Connection"] = []string{"close"}
	var b bytes.Buffer
	b.WriteString("HTTP/1.1 200 OK\r\n")
	_ = head.Write(&b) // a Buffer never fails
	b.WriteString("\r\n")
	c.conn = writev.Over(conn)
	if err = c.send(b.Bytes()); err != nil {
		_ = conn.Close()
	}
	return c, err
}

// servedWire sends events through an http.ResponseWriter. The HTTP handler must call wait before it
// returns.
type servedWire struct {
	w     http.ResponseWriter
	ctl   *http.ResponseController
	begun bool // an event was begun and not completed
	ended chan struct{}
}

func serveWire(w http.ResponseWriter) *servedWire {
	return &servedWire{w: w, ctl: http.NewResponseController(w), ended: make(chan struct{})}
}

func (s *servedWire) send(p []byte) error {
	err := s.begin(p)
	s.begun = err != nil
	return err
}

func (s *servedWire) begin(p []byte) error {
	s.begun = true
	if _, err := s.w.Write(p); err != nil {
		return err
	}
	return s.ctl.Flush()
}

// Interrupt makes a write fail if it is blocked on the client.
func (s *servedWire) Interrupt() { _ = s.ctl.SetWriteDeadline(time.Unix(1, 0)) }

func (s *servedWire) end() { close(s.ended) }

// wait blocks until end is called. ctx is the request's context, which ends when the client
// disconnects. If only part of an event has been sent and the client is still connected, wait
// aborts the connection, so that the client cannot mistake the partial event for a complete one.
func (s *servedWire) wait(ctx context.Context) {
	<-s.ended
	if s.begun && ctx.Err() == nil {
		panic(http.ErrAbortHandler)
	}
}

func isUnsupported(err error) bool { return errors.Is(err, http.ErrNotSupported) }
