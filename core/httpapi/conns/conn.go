package conns

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// Values of Conn.state for a connection that is not idle. For an idle one, state is positive: the
// time at which it became idle, in nanoseconds since the listener's start.
const (
	active int64 = 0
	closed int64 = -1
)

// Conn is a TCP connection that a Listener has accepted. Until it is closed, it counts against the
// listener's limit on open connections (Options.Max).
type Conn struct {
	*net.TCPConn
	listener *Listener
	accepted time.Time
	// address is a client name derived from the peer's IP address. It is used until Charge is
	// called.
	address string
	// refused is set if Listener.promote found no room for the connection, or MarkRefused was
	// called.
	refused atomic.Bool
	// index is the position in listener.conns or listener.spares. It is guarded by listener.mu.
	index int
	// spare is set while the connection is in listener.spares, beyond the connection limit. It
	// changes under listener.mu.
	spare atomic.Bool
	// displaced is set if the connection is being closed because a spare one took its place.
	displaced atomic.Bool
	client    atomic.Pointer[string] // name from the last call of Charge; nil before the first
	state     atomic.Int64
	inHead    atomic.Bool  // net/http is waiting for the head of a request
	head      atomic.Int64 // see Buffered
	unread    unread
	lingering atomic.Bool
	request   atomic.Int32 // the phase of net/http's current request, such as arriving
	onClose   atomic.Pointer[func()]
}

// usedBonus makes a connection that has served a request look less idle than it is. The listener
// evicts the connection that has been idle for longest. After a request, MarkIdle records the start
// of the idle time as usedBonus later than it really was. So the listener prefers to evict
// connections that have never sent a request.
const usedBonus = 10 * time.Second

// MarkIdle records that the server is waiting for the connection's next request. From now on, the
// listener may close the connection to make room for another.
func (c *Conn) MarkIdle(now time.Time) { c.idleSince(now.Add(usedBonus)) }

func (c *Conn) idleSince(moment time.Time) {
	c.state.CompareAndSwap(active, max(1, int64(moment.Sub(c.listener.began))))
}

// MarkActive records the arrival of a request. It returns false if the connection is already
// closed, or if the listener is closing it to make room for another connection.
func (c *Conn) MarkActive() bool {
	for {
		state := c.state.Load()
		if state == closed || c.displaced.Load() {
			return false
		}
		if c.state.CompareAndSwap(state, active) {
			return true
		}
	}
}

// CloseIdle closes the connection if it is idle, and reports whether it closed it. A connection
// does not count as idle if a request has arrived in its socket, even if the server has not read
// that request yet.
func (c *Conn) CloseIdle() bool {
	state := c.state.Load()
	if state <= 0 || !c.lingering.Load() && c.hasUnread() || !c.state.CompareAndSwap(state, closed) {
		return false
	}
	_ = c.release()
	return true
}

// CloseNow closes the connection at once.
func (c *Conn) CloseNow() error {
	if c.state.Swap(closed) == closed {
		return nil
	}
	return c.release()
}

func (c *Conn) release() error {
	c.listener.remove(c)
	c.releaseHead()
	err := c.TCPConn.Close()
	if notify := c.onClose.Load(); notify != nil && *notify != nil {
		(*notify)()
	}
	return err
}

// OnClose sets a function that is called after the connection is closed, or removes it if notify is
// nil. It is for an event loop, which has no blocked read that would fail when the listener evicts
// the connection. notify must not block.
func (c *Conn) OnClose(notify func()) { c.onClose.Store(&notify) }

// IsSpare reports whether the connection is above the connection limit. If so, Charge may close
// another connection to make room for it, or fail. c may be nil.
func (c *Conn) IsSpare() bool { return c != nil && c.spare.Load() }

// AcceptedAfter reports whether the connection is known to be newer than t. c may be nil.
func (c *Conn) AcceptedAfter(t time.Time) bool { return c != nil && c.accepted.After(t) }

type contextKey struct{}

// Context returns a copy of ctx that holds the connection, so that the function From can retrieve
// it. Call it from http.Server.ConnContext. A server that also uses TrackState must wrap its
// handler in TrackRequests.
func Context(ctx context.Context, conn net.Conn) context.Context {
	c := Of(conn)
	if c != nil {
		c.request.Store(noRequest)
	}
	return context.WithValue(ctx, contextKey{}, c)
}

// From takes a request's context, and returns the connection on which the request arrived. It
// returns nil unless the function Context has stored a *Conn in ctx.
func From(ctx context.Context) *Conn {
	c, _ := ctx.Value(contextKey{}).(*Conn)
	return c
}

// Charge records which client sent the connection's current request, so that the connection counts
// as that client's. If the connection was accepted above the connection limit, Charge tries to make
// room for it. It returns false if that fails, and the server must then refuse the request. c may
// be nil.
func (c *Conn) Charge(client string) bool {
	if c == nil {
		return true
	}
	switch last := c.client.Load(); {
	case last == nil:
		// Listener.takeSlot may move a connection that has no client to listener.spares. The lock
		// ensures that this cannot happen to c after the check of c.spare below.
		c.listener.mu.Lock()
		c.client.Store(new(client))
		c.listener.mu.Unlock()
	case *last != client:
		c.client.Store(new(client))
	}
	if c.refused.Load() {
		c.refused.Store(false)
	}
	return !c.spare.Load() || c.listener.promote(c, client)
}

// MarkRefused records that a request was refused before its client was identified. The listener
// then evicts this connection before connections that are still waiting for their first request.
// MarkRefused does nothing if an earlier request on the connection has identified a client. c may
// be nil.
func (c *Conn) MarkRefused() {
	if c != nil && c.client.Load() == nil {
		c.refused.Store(true)
	}
}

// Client returns the client name from the last call of Charge. Before the first call, it returns a
// name that is derived from the remote IP address (see fair.Anonymous). c may be nil.
func (c *Conn) Client() string {
	if c == nil {
		return ""
	}
	if last := c.client.Load(); last != nil {
		return *last
	}
	return c.address
}

// displacedWait is how long the server has to finish a response on a connection that is being
// closed to make room for another.
const displacedWait = time.Second

// displace closes a connection to make room for another one, even if a request is in progress. It
// first closes only the reading side. The HTTP server then acts as if the client had left and ends
// the request, but it can still finish the response. After displacedWait, displace closes the whole
// connection.
func (c *Conn) displace() {
	c.displaced.Store(true)
	_ = c.CloseRead()
	time.AfterFunc(displacedWait, func() { _ = c.CloseNow() })
}

// TrackState tells the listener when a connection becomes idle or active. Use it as
// http.Server.ConnState.
func TrackState(conn net.Conn, state http.ConnState) {
	c := Of(conn)
	if c == nil {
		return
	}
	c.inHead.Store(state == http.StateNew || state == http.StateIdle)
	if state == http.StateIdle || state == http.StateHijacked {
		c.releaseHead()
		c.resetUnread()
	}
	c.trackRequest(state)
	switch state {
	case http.StateNew, http.StateIdle:
		c.MarkIdle(time.Now())
	case http.StateActive, http.StateHijacked:
		c.MarkActive()
	}
}

// Of unwraps conn until it finds a *Conn, and returns nil if there is none. It can unwrap any
// connection with a NetConn method, such as a TLS connection, and also the wrapper that net/http
// uses for HTTP/2 without TLS.
func Of(conn net.Conn) *Conn {
	for {
		switch c := conn.(type) {
		case *Conn:
			return c
		case interface{ NetConn() net.Conn }:
			conn = c.NetConn()
		case interface{ UnencryptedNetConn() net.Conn }:
			conn = c.UnencryptedNetConn()
		default:
			return nil
		}
	}
}
