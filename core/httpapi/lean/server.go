package lean

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/pace"
)

// Options configure a Server. Handler is required.
type Options struct {
	Handler http.Handler

	// IdleTimeout is how long a connection may wait for a request before it is closed. The actual wait may be up to 25%
	// longer. Zero means DefaultIdleTimeout.
	IdleTimeout time.Duration

	// Pacer limits how slowly a request body may arrive if it does not come together with the headers. The default
	// Pacer has the limits of pace.Default.
	Pacer *pace.Pacer

	Log *slog.Logger // logs panics and misuse by handlers; nil discards
}

// Server accepts connections from a listener, and serves small HTTP/1.1 requests on them. When any other request
// arrives, it passes the connection to net/http (see Server.Fallback). Its methods may be called concurrently.
type Server struct {
	options  Options
	log      *slog.Logger
	listener *conns.Listener
	fallback *fallback
	blocks   buffer.Pool
	date     date

	ctx      context.Context // parent of every connection's context; Close cancels it
	cancel   context.CancelFunc
	draining atomic.Bool

	mu    sync.Mutex
	conns map[*conn]struct{}
	empty chan struct{} // created by Shutdown; closed when no connection is left
}

// blockSize is the size of this package's pooled buffers. One buffer is enough for the headers and small body of a
// typical request, or for a response that is sent with one write.
const blockSize = 4 << 10

// DefaultIdleTimeout is the default of Options.IdleTimeout.
const DefaultIdleTimeout = 2 * time.Minute

// New returns a server for the listener l. Call Serve to accept connections. The server closes l when it is shut down
// or closed.
func New(l *conns.Listener, options Options) *Server {
	options.IdleTimeout = cmp.Or(options.IdleTimeout, DefaultIdleTimeout)
	options.Pacer = cmp.Or(options.Pacer, pace.New(pace.Default(), 0))
	s := &Server{
		options:  options,
		log:      cmp.Or(options.Log, slog.New(slog.DiscardHandler)),
		listener: l,
		fallback: newFallback(l.Addr()),
		conns:    make(map[*conn]struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Fallback returns the listener through which net/http receives connections; pass it to http.Server.Serve. Its Accept
// returns each connection with a request that this server does not serve itself, positioned at the beginning of that
// request. After this listener is closed, the server closes such connections instead.
func (s *Server) Fallback() net.Listener { return s.fallback }

// Serve accepts connections until Shutdown or Close, and returns
// http.ErrServerClosed then.
func (s *Server) Serve() error {
	for {
		conn, err := s.listener.Accept()
		switch {
		case err == nil:
			s.admit(conn)
		case s.draining.Load():
			return http.ErrServerClosed
		default:
			return err
		}
	}
}

// admit starts the goroutine that serves a new connection. It passes a connection that is not TCP to net/http.
func (s *Server) admit(conn net.Conn) {
	tcp, ok := conn.(*conns.Conn)
	if !ok {
		go s.offer(conn)
		return
	}
	c := newConn(s, tcp)
	s.mu.Lock()
	s.conns[c] = struct{}{}
	s.mu.Unlock()
	go c.serve()
}

func (s *Server) offer(conn net.Conn) {
	if !s.fallback.offer(conn) {
		_ = conn.Close()
	}
}

func (s *Server) isDraining() bool { return s.draining.Load() }

// forget removes a connection that was closed or passed to net/http.
func (s *Server) forget(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.signalIfEmpty()
}

func (s *Server) signalIfEmpty() {
	if s.empty != nil && len(s.conns) == 0 {
		close(s.empty)
		s.empty = nil
	}
}

// Shutdown stops accepting and closes each connection when it is idle. Responses in progress get "Connection: close".
// It returns when all connections are closed, or with ctx's error. It neither closes the listener that Fallback returns
// nor waits for the connections that were passed to net/http.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	select {
	case <-s.drain():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes all connections at once, including those with requests in progress. It returns the error of closing the
// listener.
func (s *Server) Close() error {
	err := s.stop()
	s.cancel()
	_ = s.fallback.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.tcp.CloseNow()
	}
	return err
}

// stop marks the server as draining and closes the listener. Later calls do nothing and return nil.
func (s *Server) stop() error {
	if s.draining.Swap(true) {
		return nil
	}
	return s.listener.Close()
}

// drain closes the idle connections. It returns a channel that is closed once the server has no connections left.
func (s *Server) drain() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.tcp.CloseIdle()
	}
	if s.empty == nil {
		s.empty = make(chan struct{})
	}
	empty := s.empty
	s.signalIfEmpty()
	return empty
}

// replayed is a connection that is handed to net/http after this package has already read some bytes from it. Read
// returns those bytes (rest) first. All other methods are those of the TCP connection, so writev and sendfile still
// work. Do not read through SyscallConn or File, because that would skip rest.
type replayed struct {
	*conns.Conn
	rest []byte
}

// NetConn returns the wrapped connection. The function conns.Of uses it to find the *conns.Conn.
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
