package conns

import (
	"errors"
	"net"
)

// freeHead is how many buffered bytes of each request do not count against Options.HeadBytes.
const freeHead = 4 << 10

var errNoMemory = errors.New("the heads of other requests have used up their memory")

// Read implements net.Conn. It fails if net/http is reading request headers beyond freeHead while
// Options.HeadBytes is exhausted, and may wait while Options.UnreadBytes is.
func (c *Conn) Read(p []byte) (int, error) {
	if c.readsAhead() {
		c.awaitHandlers()
	}
	n, err := c.TCPConn.Read(p)
	if c.readsAhead() {
		c.readAhead(n)
	}
	if c.inHead.Load() && c.Buffered(n) && c.listener.heads.Load() > c.listener.options.HeadBytes {
		// This error makes net/http close the connection.
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: errNoMemory}
	}
	return n, err
}

// Buffered records n more buffered bytes for the current net/http request, and reports whether any
// count against Options.HeadBytes.
func (c *Conn) Buffered(n int) (counted bool) {
	if c.listener.options.HeadBytes == 0 {
		return false
	}
	now := c.head.Add(int64(n))
	more := max(now-freeHead, 0) - max(now-int64(n)-freeHead, 0)
	if more > 0 {
		c.listener.heads.Add(more)
	}
	if c.state.Load() == closed { // a concurrent close may have missed these bytes
		c.releaseHead()
	}
	return more > 0
}

func (c *Conn) releaseHead() {
	if counted := c.head.Swap(0) - freeHead; counted > 0 {
		c.listener.heads.Add(-counted)
	}
}

// MayReadAhead reports whether at least half of Options.HeadBytes is free, so that the server may
// read far beyond a request's headers.
func (l *Listener) MayReadAhead() bool { return l.heads.Load() <= l.options.HeadBytes/2 }
