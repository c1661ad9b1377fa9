package lean

import (
	"net"
	"sync/atomic"
	"time"

	"ursula/core/base/fair"
)

// trackedConn is a connection that knows whether a request is in progress. The methods are those of
// conns.Conn.
type trackedConn interface {
	net.Conn
	MarkIdle(now time.Time)
	MarkActive() bool
	CloseIdle() bool
	CloseNow() error
	OnClose(notify func())
	Client() string
}

// plainConn is the trackedConn for a connection that is not TCP, such as a simulated one. It has no
// socket to poll, so a goroutine makes each read and write for the loop.
type plainConn struct {
	net.Conn
	active atomic.Bool
}

func (c *plainConn) MarkIdle(time.Time) { c.active.Store(false) }
func (c *plainConn) MarkActive() bool   { c.active.Store(true); return true }
func (c *plainConn) CloseIdle() bool    { return !c.active.Load() && c.Close() == nil }
func (c *plainConn) CloseNow() error    { return c.Close() }
func (c *plainConn) OnClose(func())     {} // not needed: a close fails the blocked read
func (c *plainConn) Client() string     { return fair.Anonymous(c.RemoteAddr().String()) }
