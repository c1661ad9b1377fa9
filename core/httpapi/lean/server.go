package lean

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/httpapi/async"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/pace"
)

// Options configure a Server. Handler is required.
type Options struct {
	Handler http.Handler

	// Async is called once for each event loop. The loop offers each POST to the handler that it
	// returns, and Handler serves those that are declined. If Async is nil, Handler serves all
	// requests.
	Async func() async.Handler

	// IdleTimeout is how long a connection may wait for a request before it is closed.
	// Zero means DefaultIdleTimeout.
	IdleTimeout time.Duration

	// Pacer limits how slowly a request body may arrive if it does not come together with the
	// headers. The default Pacer has the limits of pace.Default.
	Pacer *pace.Pacer

	Log *slog.Logger // logs panics and misuse by handlers; nil discards
}

// Server accepts connections from a listener, and serves small HTTP/1.1 requests on them. When any
// other request arrives, it passes the connection to net/http (see Server.Fallback). Its methods
// may be called concurrently.
type Server struct {
	options  Options
	log      *slog.Logger
	listener *conns.Listener
	fallback *fallback
	blocks   buffer.Pool
	date     date
	loops    []*loop
	workers  workers

	ctx      context.Context // parent of every connection's context; Close cancels it
	cancel   context.CancelFunc
	draining atomic.Bool

	mu    sync.Mutex
	conns map[*conn]struct{}
	empty chan struct{} // created by Shutdown; closed when no connection is left
}

// blockSize is the size of this package's pooled buffers. One buffer is enough for the headers and
// small body of a typical request, or for a response that is sent with one write.
const blockSize = 4 << 10

// MaxLoops is the maximum number of event loops. Below it, there is one per core. Each takes a file
// descriptor.
const MaxLoops = 32

// loopFill is how many connections a loop gets before the next loop is used. Spreading few
// connections over many loops shrinks batches and log entries, which costs more than the
// parallelism gains.
const loopFill = 64

// DefaultIdleTimeout is the default of Options.IdleTimeout.
const DefaultIdleTimeout = 2 * time.Minute

// New returns a server for the listener l. Call Serve to accept connections. The server closes l
// when it is shut down or closed.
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
	s.workers.idle = make(chan *exchange)
	for range min(runtime.GOMAXPROCS(0), MaxLoops) {
		s.loops = append(s.loops, newLoop(s))
	}
	return s
}

// Fallback returns the listener through which net/http receives connections; pass it to
// http.Server.Serve. Its Accept returns each connection with a request that this server does not
// serve itself, positioned at the beginning of that request. After this listener is closed, the
// server closes such connections instead.
func (s *Server) Fallback() net.Listener { return s.fallback }

// Serve accepts connections until Shutdown or Close, and returns
// http.ErrServerClosed then.
func (s *Server) Serve() error {
	_, sockets := s.listener.Listener.(*net.TCPListener)
	for _, l := range s.loops {
		l.start(sockets)
	}
	defer func() { go s.stopLoops() }()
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

// stopLoops stops the loops when the last connection has ended.
func (s *Server) stopLoops() {
	_ = s.stop()
	<-s.drain()
	for _, l := range s.loops {
		l.post(message{kind: stopped})
	}
	close(s.workers.idle)
}

// admit passes a new connection to a loop.
func (s *Server) admit(accepted net.Conn) {
	tracked, ok := accepted.(trackedConn)
	if !ok {
		tracked = &plainConn{Conn: accepted}
	}
	if c := s.register(tracked); c != nil {
		c.loop.post(message{kind: opened, conn: c})
	} else {
		_ = tracked.Close()
	}
}

// register assigns a connection to the first loop that is below loopFill, or else to the least
// loaded. It returns nil if the server is draining.
func (s *Server) register(tracked trackedConn) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isDraining() {
		return nil
	}
	l := slices.MinFunc(s.loops, func(a, b *loop) int { return max(a.conns+1, loopFill) - max(b.conns+1, loopFill) })
	l.conns++
	c := newConn(l, tracked)
	s.conns[c] = struct{}{}
	return c
}

func (s *Server) isDraining() bool { return s.draining.Load() }

// forget removes a connection that was closed or passed to net/http.
func (s *Server) forget(c *conn) {
	c.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	c.loop.conns--
	s.signalIfEmpty()
}

func (s *Server) signalIfEmpty() {
	if s.empty != nil && len(s.conns) == 0 {
		close(s.empty)
		s.empty = nil
	}
}

// Shutdown stops accepting and closes each connection when it is idle. Responses in progress get
// "Connection: close". It returns when all connections are closed, or with ctx's error. It neither
// closes the listener that Fallback returns nor waits for the connections that were passed to
// net/http.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	select {
	case <-s.drain():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes all connections at once, including those with requests in progress. It returns the
// error of closing the listener.
func (s *Server) Close() error {
	err := s.stop()
	s.cancel()
	_ = s.fallback.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.net.CloseNow()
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

// drain closes the idle connections. It returns a channel that is closed once the server has no
// connections left.
func (s *Server) drain() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.net.CloseIdle()
	}
	if s.empty == nil {
		s.empty = make(chan struct{})
	}
	empty := s.empty
	s.signalIfEmpty()
	return empty
}
