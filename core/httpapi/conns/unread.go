package conns

import (
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
)

// net/http reads an HTTP/2 connection ahead of its handlers, and keeps up to a flow control window
// of their bodies on the heap. Options.UnreadBytes limits the sum over all connections. At the
// limit, a connection reads on only when its handlers have caught up, so further bytes stay in the
// kernel, as with HTTP/1.1.
//
// net/http does not report what it holds. The estimate is what the connection has read, less what
// its handlers have read. That includes framing and discarded data, so it returns to 0 whenever the
// connection is seen to hold no body.

const (
	// freeUnread is how many bytes of each connection do not count against Options.UnreadBytes.
	freeUnread = 4 << 10

	// settleAfter is how long bytes count although no handler has a body. The handler of a new
	// request starts within that time.
	settleAfter = 250 * time.Millisecond
)

// unread estimates the bodies that net/http holds for one connection.
type unread struct {
	bytes    atomic.Int32
	bodies   atomic.Int32 // running handlers that have not read their body to its end
	reading  atomic.Int32 // those of them that are in a Read
	settling atomic.Bool  // a timer will call Conn.settle
	isHTTP1  atomic.Bool  // a handler has seen that the connection does not use HTTP/2
}

// readsAhead reports whether net/http may be reading bodies that no handler has asked for.
func (c *Conn) readsAhead() bool {
	phase := c.request.Load()
	return (phase == arriving || phase == handling) && !c.unread.isHTTP1.Load() && c.listener.options.UnreadBytes > 0
}

// awaitHandlers blocks while the connection's next bytes would exceed Options.UnreadBytes.
func (c *Conn) awaitHandlers() {
	o := &c.listener.options
	pause := backoff.Backoff{First: time.Millisecond, Longest: 100 * time.Millisecond}
	for c.state.Load() != closed {
		// At a full window, only other frames than those of bodies can follow.
		held := int(c.unread.bytes.Load())
		if held <= freeUnread || held >= o.Window || c.listener.unread.Load() < o.UnreadBytes {
			return
		}
		time.Sleep(pause.Next())
		// Handlers that all wait for more hold nothing: the bytes are framing, or part of a frame.
		if bodies := c.unread.bodies.Load(); bodies > 0 && c.unread.reading.Load() >= bodies {
			c.resetUnread()
		}
	}
}

// readAhead counts n bytes that net/http has read.
func (c *Conn) readAhead(n int) {
	if c.addUnread(n) > freeUnread && c.unread.settling.CompareAndSwap(false, true) {
		time.AfterFunc(settleAfter, func() {
			c.unread.settling.Store(false)
			c.settle()
		})
	}
}

// addUnread changes the estimate by n, within 0 and Options.Window, and returns the new one.
func (c *Conn) addUnread(n int) int {
	for {
		before := int(c.unread.bytes.Load())
		now := min(max(before+n, 0), c.listener.options.Window)
		if !c.unread.bytes.CompareAndSwap(int32(before), int32(now)) {
			continue
		}
		if more := max(now, freeUnread) - max(before, freeUnread); more != 0 {
			c.listener.unread.Add(int64(more))
		}
		return now
	}
}

func (c *Conn) resetUnread() { c.addUnread(-c.listener.options.Window) }

// settle resets the estimate unless a handler has a body to read.
func (c *Conn) settle() {
	if c.unread.bodies.Load() == 0 {
		c.resetUnread()
	}
}

// countedBody is the body of an HTTP/2 request. It takes what is read off the estimate.
type countedBody struct {
	io.ReadCloser
	conn  *Conn
	ended atomic.Bool
}

// countBody replaces the body of an HTTP/2 request. The caller must close the result.
func (c *Conn) countBody(r *http.Request) io.Closer {
	c.unread.bodies.Add(1)
	r.Body = &countedBody{ReadCloser: r.Body, conn: c}
	return r.Body
}

func (b *countedBody) Read(p []byte) (int, error) {
	b.conn.unread.reading.Add(1)
	n, err := b.ReadCloser.Read(p)
	b.conn.unread.reading.Add(-1)
	b.conn.addUnread(-n)
	if err == io.EOF {
		b.end()
	}
	return n, err
}

// Close makes net/http drop what it holds of the body, and what still arrives.
func (b *countedBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

func (b *countedBody) end() {
	if !b.ended.Swap(true) {
		b.conn.unread.bodies.Add(-1)
		b.conn.settle()
	}
}
