package lean

import (
	"sync/atomic"
	"time"
)

// workers is the goroutine pool for requests that may block. Reusing a goroutine avoids growing a
// new stack.
type workers struct {
	idle    chan *exchange // unbuffered; closed when the server has stopped
	waiting atomic.Int32
}

const maxIdleWorkers = 256

// serve passes a request to an idle worker, or starts a new one.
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

// work serves a request, and returns the connection to its loop. Usually the next step is to wait
// for a request, which is not worth waking the loop for: the request's arrival or the idle timer
// will do that.
func work(x *exchange) {
	c := x.conn
	idle := serveOne(x)
	for idle && c.key == 0 && awaitNext(x) {
		idle = serveOne(x)
	}
	x.release()
	c.loop.put(message{kind: returned, conn: c})
	// Check after put: if the loop sets the flag later, it is awake and finds the message.
	if !idle || c.needsWake.Load() {
		c.loop.notify()
	}
}

// serveOne serves a request, and reports whether the connection is then idle.
func serveOne(x *exchange) (idle bool) {
	c := x.conn
	c.deadline = time.Time{}
	c.closing = !x.serve()
	if c.closing || len(c.input.bytes()) > 0 || c.input.err != nil {
		return false
	}
	now := time.Now()
	c.deadline = now.Add(c.server.options.IdleTimeout)
	c.net.MarkIdle(now)
	return !c.server.isDraining()
}

// awaitNext waits for input on a connection that is not polled, and so needs a goroutine anyway. It
// returns true if it has parsed a request other than a POST into x. The loop would pass such a
// request straight back to a worker.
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
