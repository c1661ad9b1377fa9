package lean

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"

	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/writev"
)

// Reclaim wraps the handler of the net/http server behind Fallback. When a POST that qualifies for
// the fast path arrives, the wrapper returns its connection to s. A load balancer shares its
// connections between all clients, so without this, live reads would soon have moved all of them to
// net/http.
//
// It works only for a server that accepts through writev.Listener and uses writev.Context.
func (s *Server) Reclaim(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.reclaim(w, r) {
			next.ServeHTTP(w, r)
		}
	})
}

func (s *Server) reclaim(w http.ResponseWriter, r *http.Request) bool {
	out := writev.Of(r)
	if out == nil {
		return false
	}
	from, rest := unreplay(out.Conn)
	// A request without a body stays with net/http, which has already started a background read on
	// the connection.
	if from == nil || r.ContentLength <= 0 || len(*rest) > 0 {
		return false
	}
	head := fastHead(r)
	if head == nil {
		return false
	}
	c := s.register(from)
	if c == nil {
		return false
	}
	_, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		s.forget(c)
		return false
	}
	ahead, _ := buffered.Peek(buffered.Reader.Buffered())
	c.input.preload(slices.Concat(head, ahead))
	c.loop.post(message{kind: opened, conn: c})
	return true
}

// fastHead encodes the head of a POST that net/http has parsed. It returns nil unless this
// package's parser accepts the result, and agrees on the length of the body.
func fastHead(r *http.Request) []byte {
	if r.Method != http.MethodPost || r.Close || r.TransferEncoding != nil || r.ContentLength > maxBody {
		return nil
	}
	line := r.Method + " " + r.RequestURI + " " + r.Proto
	if _, ok := parseTarget([]byte(line)); !ok {
		return nil
	}
	head := bytes.NewBufferString(line + "\r\nHost: " + r.Host + "\r\n")
	_ = r.Header.Write(head) // a Buffer does not fail
	head.WriteString("\r\n")
	var parsed request
	parsed.start(r.Context(), r.RemoteAddr)
	if size, length, err := parsed.parse(head.Bytes()); err != nil || size != head.Len() || int64(length) != r.ContentLength {
		return nil
	}
	return head.Bytes()
}

// replay returns a connection whose first reads return rest.
func replay(conn trackedConn, rest []byte) net.Conn {
	if tcp, ok := conn.(*conns.Conn); ok {
		tcp.Buffered(len(rest))
		return &replayed{tcp, rest}
	}
	return &replayedPlain{conn.(*plainConn), rest}
}

// unreplay is the inverse of replay. It returns nil for any other connection.
func unreplay(conn net.Conn) (trackedConn, *unread) {
	switch c := conn.(type) {
	case *replayed:
		return c.Conn, &c.rest
	case *replayedPlain:
		return c.plainConn, &c.rest
	}
	return nil, nil
}

// replayed is a connection that is handed to net/http after this package has already read some
// bytes from it. Read returns those bytes (rest) first. All other methods are those of the TCP
// connection, so writev and sendfile still work. Do not read through SyscallConn or File, because
// that would skip rest.
type replayed struct {
	*conns.Conn
	rest unread
}

// NetConn returns the wrapped connection. The function conns.Of uses it to find the *conns.Conn.
func (h *replayed) NetConn() net.Conn { return h.Conn }

// Read implements net.Conn.
func (h *replayed) Read(p []byte) (int, error) { return h.rest.read(h.Conn, p) }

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

// replayedPlain is like replayed, but wraps a plainConn.
type replayedPlain struct {
	*plainConn
	rest unread
}

// Read implements net.Conn.
func (h *replayedPlain) Read(p []byte) (int, error) { return h.rest.read(h.plainConn, p) }

// unread holds bytes that were taken from a connection, but belong to its next reader.
type unread []byte

func (u *unread) read(conn net.Conn, p []byte) (int, error) {
	if len(*u) == 0 {
		return conn.Read(p)
	}
	n := copy(p, *u)
	*u = (*u)[n:]
	if len(*u) == 0 {
		*u = nil
	}
	return n, nil
}

// fallback is a listener through which a Server passes connections to net/http.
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

// Close makes pending and later calls of Accept and fallback.offer fail.
func (f *fallback) Close() error {
	f.once.Do(func() { close(f.closed) })
	return nil
}

// Addr returns the address of the server's listener.
func (f *fallback) Addr() net.Addr { return f.addr }
