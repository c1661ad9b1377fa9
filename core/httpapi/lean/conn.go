package lean

import (
	"bytes"
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/writev"
)

// conn is a connection that this package serves itself, without net/http. Its methods run on its
// loop.
type conn struct {
	server *Server
	loop   *loop
	net    trackedConn

	// needsWake means that a worker must wake the loop when it returns the connection, because no
	// event or timer is certain to; see work.
	needsWake atomic.Bool

	// Only the loop changes these fields.
	state    state
	key      uint32 // key in loop.polled; 0 if the connection is not polled
	readable bool   // the socket may have input
	more     bool   // see socket.Event.More
	timer    *time.Timer
	timerDue time.Time // zero unless the timer is running
	pipeline pipeline

	// While the connection is offloaded, these fields belong to the goroutine that has it.

	// deadline applies to the next request, or the remainder of a partial one. It is zero while not
	// waiting.
	deadline time.Time
	input    input
	output   output
	private  *exchange // kept for the next request, or nil; see exchange.private
	closing  bool      // no further request is served

	ctx    context.Context // the context of its requests
	cancel context.CancelFunc
	remote string
}

type state uint8

const (
	waiting   state = iota // waiting for input
	submitted              // appends are in progress
	offloaded              // a goroutine serves a request, or makes a read or write that may block
	ended                  // closed, or passed to net/http
)

// partialRequestWait is how long a loop waits for the rest of a request that has begun to arrive.
// That covers packets in transit, and clients that write the head and the body separately. Slower
// requests go to a goroutine, where the limits on slow clients apply.
const partialRequestWait = 10 * time.Millisecond

func newConn(l *loop, tracked trackedConn) *conn {
	c := &conn{server: l.server, loop: l, net: tracked, remote: tracked.RemoteAddr().String()}
	c.output.open(tracked)
	c.input.open(tracked, c.output.conn.Direct(), l)
	c.ctx, c.cancel = context.WithCancel(c.server.ctx)
	// Provide the local address, as net/http does.
	c.ctx = context.WithValue(c.ctx, http.LocalAddrContextKey, tracked.LocalAddr())
	c.ctx = conns.Context(writev.Context(c.ctx, c.output.conn), tracked)
	return c
}

func (c *conn) onOpen() {
	c.loop.watch(c)
	c.advance()
}

func (c *conn) onInput(more bool) {
	c.readable, c.more = true, c.more || more
	c.resume()
}

func (c *conn) onTimer() {
	c.timerDue = time.Time{}
	c.resume()
}

func (c *conn) resume() {
	if c.state == waiting {
		c.advance()
	} else {
		c.needsWake.Store(true)
	}
}

// onCompletion sends the responses that are ready. If the socket does not take them all, a
// goroutine sends the rest once the last append has completed.
func (c *conn) onCompletion() {
	if c.state != submitted || !c.pipeline.respond(c) {
		return
	}
	if c.output.tryFlush(&c.server.blocks) != nil {
		c.closing = true
	}
	switch {
	case !c.pipeline.isEmpty():
	case c.output.isEmpty():
		c.advance()
	default:
		c.offload(func() { c.closing = c.output.flush(&c.server.blocks) != nil || c.closing })
	}
}

// advance starts the next request, or waits for it. No request is in progress.
func (c *conn) advance() {
	c.state = waiting
	if c.closing {
		c.end()
		return
	}
	if len(c.input.bytes()) == 0 {
		c.net.MarkIdle(c.loop.now)
	}
	// maxHead+maxBody bytes already hold a whole request.
	if c.readable && c.input.canGrow() && len(c.input.bytes()) < maxHead+maxBody {
		c.readable = !c.input.tryRead() || c.more
	}
	c.input.skipLineEnds()
	switch {
	case len(c.input.bytes()) == 0 && (c.input.err != nil || c.isOverdue() || c.server.isDraining() && c.net.CloseIdle()):
		c.end()
	case len(c.input.bytes()) == 0:
		c.await(c.server.options.IdleTimeout)
	case !c.net.MarkActive():
		c.end()
	default:
		c.dispatch()
	}
}

// dispatch passes the next buffered request to the loop's handler, a worker or net/http.
func (c *conn) dispatch() {
	x := c.loop.newExchange(c)
	err := x.parse(c.input.bytes())
	offer := err == nil && c.loop.handler != nil && x.isPost()
	whole := err == nil && x.size() <= len(c.input.bytes())
	if (err == errIncomplete || offer && !whole) && c.input.canGrow() && !c.isOverdue() {
		x.release()
		c.await(partialRequestWait)
		return
	}
	c.deadline = time.Time{}
	switch {
	case err != nil:
		x.release()
		c.handOver()
	case offer && whole && c.pipeline.prepare(x):
		c.state = submitted
	default:
		c.state = offloaded
		c.needsWake.Store(c.readable || c.timerDue.IsZero())
		c.server.workers.serve(x)
	}
}

func (c *conn) isOverdue() bool { return !c.deadline.IsZero() && !c.loop.now.Before(c.deadline) }

// await schedules a call of advance for when input arrives or limit has passed. It never extends an
// existing deadline.
func (c *conn) await(limit time.Duration) {
	if end := c.loop.now.Add(limit); c.deadline.IsZero() || end.Before(c.deadline) {
		c.deadline = end
	}
	switch deadline := c.deadline; {
	case c.key == 0 || c.readable: // no event would report the input
		c.offload(func() { c.input.await(deadline) })
	case c.timer == nil:
		c.timerDue = deadline
		c.timer = time.AfterFunc(deadline.Sub(c.loop.now), func() { c.loop.post(message{kind: expired, conn: c}) })
	case c.timerDue.IsZero() || c.timerDue.After(deadline):
		// Letting a timer fire early is cheaper than resetting it.
		c.timerDue = deadline
		c.timer.Reset(deadline.Sub(c.loop.now))
	}
}

// offload runs blocking work on a new goroutine. The loop calls advance when it is done.
func (c *conn) offload(work func()) {
	c.state = offloaded
	go func() {
		work()
		c.loop.post(message{kind: returned, conn: c})
	}()
}

// handOver passes the connection to net/http, together with the bytes that were already read.
func (c *conn) handOver() {
	rest := bytes.Clone(c.input.bytes())
	c.detach()
	go func() {
		defer c.server.forget(c)
		if c.net.SetReadDeadline(time.Time{}) != nil || !c.server.fallback.offer(replay(c.net, rest)) {
			_ = c.net.Close()
		}
	}()
}

// end closes the connection, unless it is already closed.
func (c *conn) end() {
	c.detach()
	_ = c.net.Close()
	c.server.forget(c)
}

// detach removes the connection from its loop.
func (c *conn) detach() {
	c.state = ended
	c.loop.unwatch(c)
	c.input.release()
	if c.timer != nil {
		c.timer.Stop()
	}
}
