package flaky

import (
	"net"
	"sync/atomic"
	"time"
)

// Link describes the network between clients and a listener. Its zero value has no faults.
type Link struct {
	// BreakAfter is the number of bytes that a connection carries to the client before it breaks.
	BreakAfter int64
	// BytesPerSecond limits each direction of each connection.
	BytesPerSecond int64
}

// piece is the most bytes that a slow link carries at once.
const piece = 32 << 10

// Listener accepts connections that have the faults of a Link.
type Listener struct {
	net.Listener
	Link   Link
	broken atomic.Int64
}

// Broken returns the number of connections that have reached Link.BreakAfter.
func (l *Listener) Broken() int64 { return l.broken.Load() }

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok && l.Link.BytesPerSecond > 0 {
		_ = tcp.SetReadBuffer(4 * piece) // or the kernel would take megabytes of an upload at once
	}
	return &linkConn{Conn: conn, listener: l}, nil
}

type linkConn struct {
	net.Conn
	listener *Listener
	sent     atomic.Int64
}

func (c *linkConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), piece)])
	c.pace(n)
	return n, err
}

func (c *linkConn) Write(p []byte) (written int, err error) {
	for limit := c.listener.Link.BreakAfter; written < len(p) && err == nil; {
		n := min(len(p)-written, piece)
		if limit > 0 {
			n = int(min(int64(n), limit-c.sent.Load()))
		}
		if n == 0 {
			if c.Close() == nil {
				c.listener.broken.Add(1)
			}
			return written, net.ErrClosed
		}
		n, err = c.Conn.Write(p[written : written+n])
		written += n
		c.sent.Add(int64(n))
		c.pace(n)
	}
	return written, err
}

func (c *linkConn) pace(n int) {
	if rate := c.listener.Link.BytesPerSecond; rate > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
	}
}
