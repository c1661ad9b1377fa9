package lean

import (
	"sync/atomic"
	"time"
)

// workers are the goroutines that serve the requests which may block. Some stay after a request, because a new
// goroutine would have to grow its stack again.
type workers struct {
	idle    chan *exchange // unbuffered; closed when the server has stopped
	waiting atomic.Int32
}

const maxIdleWorkers = 256

// serve has a goroutine serve a request, and then return the connection to its loop.
func (w *workers) serve(x *exchange) {
	select {
	case w.idle <- x:
	default:
		go w.run(x)
	}
}

func (w *workers) run(x *exchange) {
	for ; x != nil; x = w.next() {
		work(x)
	}
}

// work serves a request, and returns the connection to its loop. Usually the next step is to wait for a request, which
// is not worth waking the loop for: the request's arrival or the idle timer will do that.
func work(x *exchange) {
	c := x.conn
	idle := serveOne(x)
	for idle && c.key == 0 && awaitNext(x) {
		idle = serveOne(x)
	}
	x.release()
	c.loop.put(message{kind: returned, conn: c})
	if !idle || c.wanted.Load() { // after put, so that a loop that sets it later finds the message
		c.loop.notify()
	}
}

// serveOne serves a request, and reports whether the connection then has nothing to do but wait for another.
func serveOne(x *exchange) (idle bool) {
	c := x.conn
	c.deadline = time.Time{}
	if c.closing = !x.serve(); c.closing || len(c.input.bytes()) > 0 || c.input.err != nil {
		return false
	}
	now := time.Now()
	c.deadline = now.Add(c.server.options.IdleTimeout)
	c.net.MarkIdle(now)
	return !c.server.isDraining()
}

// awaitNext waits for input on a connection that is not polled, which takes a goroutine anyway. It returns true if x now
// holds a request that the loop would only pass to a worker again.
func awaitNext(x *exchange) bool {
	c := x.conn
	c.input.await(c.deadline)
	return x.parse(c.input.bytes()) == nil && !x.isPost() && c.net.MarkActive()
}

// next waits for another request. It returns nil if the goroutine is not needed.
func (w *workers) next() *exchange {
	defer w.waiting.Add(-1)
	if w.waiting.Add(1) > maxIdleWorkers {
		return nil
	}
	return <-w.idle
}
