package lean

import "sync/atomic"

// workers are the goroutines that serve the requests which may block. Some stay after a request, because a new
// goroutine would have to grow its stack again.
type workers struct {
	idle    chan *conn // unbuffered; closed when the server has stopped
	waiting atomic.Int32
}

const maxIdleWorkers = 256

// serve has a goroutine serve c.first, and then return the connection to its loop.
func (w *workers) serve(c *conn) {
	select {
	case w.idle <- c:
	default:
		go w.run(c)
	}
}

func (w *workers) run(c *conn) {
	for ; c != nil; c = w.next() {
		c.closing = !c.first.serve()
		c.loop.post(message{kind: returned, conn: c})
	}
}

// next waits for another connection. It returns nil if the goroutine is not needed.
func (w *workers) next() *conn {
	defer w.waiting.Add(-1)
	if w.waiting.Add(1) > maxIdleWorkers {
		return nil
	}
	return <-w.idle
}
