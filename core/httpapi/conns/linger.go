package conns

import (
	"io"
	"net/http"
	"syscall"
	"time"
)

// Values of Conn.request.
const (
	untracked int32 = iota // the server does not use Context
	noRequest
	// arriving means that the client may still be sending a request for which no handler runs:
	// net/http is refusing its head, or the handler has returned and the request has a body.
	arriving
	handling
)

// TrackRequests wraps the handler of an http.Server that uses Context and TrackState. It lets
// Conn.Close tell the refusal of a request that is still arriving, which must reach the client,
// from the abort of a running handler, which must take effect at once. It also counts what handlers
// read, for Options.UnreadBytes.
func TrackRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := From(r.Context()); c != nil {
			c.request.Store(handling)
			c.unread.isHTTP1.Store(r.ProtoMajor == 1)
			if r.ProtoMajor == 1 && r.ContentLength != 0 {
				defer c.request.CompareAndSwap(handling, arriving) // fails after a hijack
			} else if r.ContentLength != 0 {
				body := c.countBody(r)
				defer func() { _ = body.Close() }()
			}
		}
		next.ServeHTTP(w, r)
	})
}

func (c *Conn) trackRequest(state http.ConnState) {
	switch {
	case c.request.Load() == untracked:
	case state == http.StateActive:
		c.request.Store(arriving)
	default:
		c.request.Store(noRequest)
	}
}

// lingerTime is how long the server keeps reading and discarding a client's bytes after Conn.Close,
// so that the client gets no TCP reset.
const lingerTime = 10 * time.Second

// Close closes the connection. If the socket has unread bytes, or the rest of a request may still
// arrive, Close finishes in the background: a goroutine first reads and discards whatever the
// client still sends. A closed socket would answer those bytes with a TCP reset, after which many
// clients do not read the response. A second Close closes the connection at once.
func (c *Conn) Close() error {
	if !c.lingering.Swap(true) && (c.request.Load() == arriving || c.hasUnread()) {
		go c.linger()
		return nil
	}
	return c.CloseNow()
}

func (c *Conn) linger() {
	c.idleSince(time.Now())
	c.releaseHead()
	_ = c.CloseWrite()
	_ = c.SetReadDeadline(time.Now().Add(lingerTime))
	_, _ = io.Copy(io.Discard, c.TCPConn)
	_ = c.CloseNow()
}

// hasUnread reports whether the socket has unread bytes.
func (c *Conn) hasUnread() (unread bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		var b [1]byte
		n, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		unread = err == nil && n > 0
	})
	return unread
}
