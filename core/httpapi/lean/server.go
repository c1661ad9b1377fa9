package lean

import (
	"cmp"
	"context"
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

	// IdleTimeout bounds the wait for a request; up to a quarter more may pass. Default
	// DefaultIdleTimeout.
	IdleTimeout time.Duration

	Pacer *pace.Pacer // of bodies that arrive after their head; default: with pace.Default

	Log *slog.Logger // of handlers' faults; nil discards
}

// Server serves the small requests of a listener. Methods may be called concurrently.
type Server struct {
	options  Options
	log      *slog.Logger
	listener *conns.Listener
	fallback *fallback
	blocks   buffer.Pool
	date     date

	ctx      context.Context // of all connections; done at Close
	cancel   context.CancelFunc
	draining atomic.Bool

	mu    sync.Mutex
	conns map[*conn]struct{}
	empty chan struct{} // made by the first Shutdown, closed without connections
}

// blockSize is the size of all buffers: a plain head and the small body behind it, or a
// response that is sent with one write.
const blockSize = 4 << 10

// DefaultIdleTimeout is the default of Options.IdleTimeout.
const DefaultIdleTimeout = 2 * time.Minute

// New returns a server for l, which Shutdown and Close close. Call Serve to accept
// connections.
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

// Fallback returns a listener for http.Server.Serve. Its Accept returns the connections
// that leave the fast path, positioned at the beginning of a request. When it is
// closed, the server closes such connections.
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

// admit starts a connection's goroutine. Connections without TCP go to the fallback.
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

// forget removes a connection that was closed or passed to the fallback.
func (s *Server) forget(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.settle()
}

func (s *Server) settle() {
	if s.empty != nil && len(s.conns) == 0 {
		close(s.empty)
		s.empty = nil
	}
}
