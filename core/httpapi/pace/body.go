package pace

import (
	"io"
	"net/http"
	"os"
	"sync"
	"time"
)

// body is a request body with a read deadline. The deadline is set at the beginning, so
// that it also bounds reads by net/http itself.
type body struct {
	io.ReadCloser
	pacer    *Pacer
	conn     *http.ResponseController
	header   http.Header // of the response
	deadline Deadline
	left     int64 // bytes still to arrive; negative if unknown
	begun    bool  // Read was called

	mu    sync.Mutex
	ended bool // complete or failed
}

func (p *Pacer) newBody(w http.ResponseWriter, r *http.Request) *body {
	b := &body{
		ReadCloser: r.Body, pacer: p, conn: http.NewResponseController(w), header: w.Header(),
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
		b.complete()
	case err != nil:
		b.fail()
	case b.deadline.Received(n) && !b.extend():
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// fail records that reading has failed.
func (b *body) fail() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
}

// complete lifts the deadline, because the connection waits for the next request now.
func (b *body) complete() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.ended {
		b.ended = true
		b.header.Del("Connection")
		_ = b.conn.SetReadDeadline(time.Time{})
	}
}

// extend sets the next deadline. It returns false if reading was interrupted.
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
