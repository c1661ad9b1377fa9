package lean

import (
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/pace"
)

// body is a request's body. Read returns the bytes that arrived with the head first, and
// reads the others from the connection without a buffer in between.
type body struct {
	input       *input
	left        int // bytes still to be read
	closed      bool
	err         error // of the last read; no other one follows
	deadline    pace.Deadline
	interrupted atomic.Bool
}

// open begins a body of n bytes.
func (b *body) open(in *input, n int) io.ReadCloser {
	b.input, b.left, b.closed, b.err = in, n, false, nil
	if n == 0 {
		return http.NoBody
	}
	b.deadline = pace.Deadline{}
	b.interrupted.Store(false)
	return b
}

// Read returns io.EOF with the last bytes.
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

// receive reads from the input buffer or, if that is empty, from the connection with a
// deadline.
func (b *body) receive(p []byte) (int, error) {
	if n := b.input.read(p); n > 0 {
		return n, nil
	}
	if !b.deadline.Begun() {
		b.deadline = b.input.pacer.Begin(time.Now())
		b.input.expire(b.deadline.Time())
	}
	if b.interrupted.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	awaited := b.input.pacer.Await(b)
	n, err := b.input.conn.Read(p)
	b.input.pacer.Done(awaited)
	if b.deadline.Received(n) {
		b.input.expire(b.deadline.Time())
	}
	return n, err
}

// Interrupt makes this and all later reads fail as if the body was too slow. It may be
// called concurrently while the handler runs.
func (b *body) Interrupt() {
	b.interrupted.Store(true)
	_ = b.input.conn.SetReadDeadline(time.Unix(1, 0))
}

// isBroken reports whether the rest of the body, and so the next request, cannot be read.
func (b *body) isBroken() bool { return b.left > 0 && b.err != nil }

// Close ends reading. The server drops the rest after the response.
func (b *body) Close() error {
	b.closed = true
	return nil
}

// drop reads the rest of the body, behind which the next request begins. It reports
// whether it could.
func (b *body) drop(scratch []byte) bool {
	b.closed = false
	if b.left > 0 {
		b.deadline = pace.Begin(pace.Dropped(), time.Now())
		b.input.expire(b.deadline.Time())
	}
	for b.left > 0 {
		if _, err := b.Read(scratch); err != nil && err != io.EOF {
			return false
		}
	}
	b.closed = true
	return true
}
