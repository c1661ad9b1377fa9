package lean

import "sync/atomic"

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
		c := x.conn
		c.closing = !x.serve()
		x.release()
		c.loop.post(message{kind: returned, conn: c})
	}
}

// next waits for another request. It returns nil if the goroutine is not needed.
func (w *workers) next() *exchange {
	defer w.waiting.Add(-1)
	if w.waiting.Add(1) > maxIdleWorkers {
		return nil
	}
	return <-w.idle
}
