package lean

import (
	"io"
	"net"
	"sync"

	"ursula/core/httpapi/conns"
)

// replayed is a connection whose first bytes have been read already; Read returns them
// again. All other methods are the TCP connection's, so that it can still use writev and
// sendfile. It must not be read through SyscallConn or File.
type replayed struct {
	*conns.Conn
	rest []byte
}

// NetConn returns the connection below, for conns.Of.
func (h *replayed) NetConn() net.Conn { return h.Conn }

// Read implements net.Conn.
func (h *replayed) Read(p []byte) (int, error) {
	if len(h.rest) == 0 {
		return h.Conn.Read(p)
	}
	n := copy(p, h.rest)
	if h.rest = h.rest[n:]; len(h.rest) == 0 {
		h.rest = nil
	}
	return n, nil
}

// WriteTo implements io.WriterTo.
func (h *replayed) WriteTo(w io.Writer) (int64, error) {
	rest := h.rest
	h.rest = nil
	n, err := w.Write(rest)
	if err != nil {
		return int64(n), err
	}
	more, err := h.Conn.WriteTo(w)
	return int64(n) + more, err
}

// fallback is a listener for the connections that the fast path passes on.
type fallback struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newFallback(addr net.Addr) *fallback {
	return &fallback{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// offer blocks until Accept takes conn. It returns false if the listener is closed.
func (f *fallback) offer(conn net.Conn) bool {
	select {
	case f.conns <- conn:
		return true
	case <-f.closed:
		return false
	}
}

// Accept returns the next connection, or net.ErrClosed.
func (f *fallback) Accept() (net.Conn, error) {
	select {
	case conn := <-f.conns:
		return conn, nil
	case <-f.closed:
		return nil, net.ErrClosed
	}
}

// Close ends Accept and offer.
func (f *fallback) Close() error {
	f.once.Do(func() { close(f.closed) })
	return nil
}

// Addr returns the address of the server's listener.
func (f *fallback) Addr() net.Addr { return f.addr }
