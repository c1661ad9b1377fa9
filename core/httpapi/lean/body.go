package lean

import (
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/pace"
)

// body is a request's body. Read first returns the bytes that were received together with the
// headers, and then reads directly from the connection.
type body struct {
	input       *input
	left        int // bytes still to be read
	closed      bool
	err         error // error of the last read; all later reads return it
	deadline    pace.Deadline
	interrupted atomic.Bool
}

// open resets b to read the next request's body, which has n bytes. It returns the value for
// http.Request.Body.
func (b *body) open(in *input, n int) io.ReadCloser {
	b.input, b.left, b.closed, b.err = in, n, false, nil
	if n == 0 {
		return http.NoBody
	}
	b.deadline = pace.Deadline{}
	b.interrupted.Store(false)
	return b
}

// Read implements io.Reader. The call that returns the last bytes of the body also returns io.EOF.
func (b *body) Read(p []byte) (int, error) {
	switch {
	case b.closed:
		return 0, http.ErrBodyReadAfterClose
	case b.left == 0:
		return 0, io.EOF
	case b.err != nil:
		return 0, b.err
	case len(p) == 0:
		return 0, nil
	}
	n, err := b.receive(p[:min(len(p), b.left)])
	b.left -= n
	if err == nil && b.left == 0 {
		err = io.EOF
	}
	if err == io.EOF && b.left > 0 {
		err = io.ErrUnexpectedEOF
	}
	b.err = err
	return n, err
}

// receive reads body bytes from the input buffer. If that is empty, it reads from the connection,
// under the deadline that package pace sets for the body.
func (b *body) receive(p []byte) (int, error) {
	if n := b.input.read(p); n > 0 {
		return n, nil
	}
	pacer := b.input.loop.server.options.Pacer
	if !b.deadline.Begun() {
		b.deadline = pacer.Begin(time.Now())
		_ = b.input.conn.SetReadDeadline(b.deadline.Time())
	}
	if b.interrupted.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	awaited := pacer.Await(b)
	n, err := b.input.conn.Read(p)
	pacer.Done(awaited)
	if b.deadline.Received(n) {
		_ = b.input.conn.SetReadDeadline(b.deadline.Time())
	}
	return n, err
}

// Interrupt makes a read in progress, and all later reads, fail as if the body had arrived too
// slowly. Another goroutine may call it while the handler runs.
func (b *body) Interrupt() {
	b.interrupted.Store(true)
	_ = b.input.conn.SetReadDeadline(time.Unix(1, 0))
}

// Client implements pace.Interrupter.
func (b *body) Client() string { return b.input.conn.Client() }

// isBroken reports whether a read failed before the body's end. The connection's next request
// cannot be read then.
func (b *body) isBroken() bool { return b.left > 0 && b.err != nil }

// Close makes later reads fail. The server discards the unread part of the body after it has sent
// the response.
func (b *body) Close() error {
	b.closed = true
	return nil
}

// drop reads and discards the rest of the body, so that the connection's next request can be read.
// It reports whether it succeeded.
func (b *body) drop() bool {
	if b.left == 0 {
		return true
	}
	blocks := &b.input.loop.server.blocks
	scratch := blocks.Get(blockSize)[:blockSize]
	defer blocks.Put(scratch)
	b.closed, b.deadline = false, pace.Begin(pace.Dropped(), time.Now())
	_ = b.input.conn.SetReadDeadline(b.deadline.Time())
	for b.left > 0 {
		if _, err := b.Read(scratch); err != nil && err != io.EOF {
			return false
		}
	}
	b.closed = true
	return true
}
