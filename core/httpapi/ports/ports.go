// Package ports opens the HTTP listeners of a server, and tells load balancers whether it is ready.
//
// A server has a public port for clients, an admin port, and optionally a port for health checks.
// The type Ports opens them, and sets the timeouts and the connection limit of each. The type State
// tracks whether the server is starting, ready or stopping, and answers /healthz and /readyz. The
// package does not know what the handlers do.
package ports

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/async"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/lean"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/problem"
	"ursula/core/httpapi/writev"
)

const (
	readHeaderTimeout = 10 * time.Second
	idleTimeout       = lean.DefaultIdleTimeout

	// keepUsed is how long after a response an idle connection is protected. A port at its
	// connection limit closes idle connections to make room for new ones, but not during this time.
	// The client may be about to reuse the connection, and many clients do not retry a request that
	// fails because the connection has just been closed.
	keepUsed = 250 * time.Millisecond

	// maxFrame is the size of the largest HTTP/2 frame that a client may send, and the protocol's
	// default. A connection keeps a buffer for the largest frame that it has read.
	maxFrame = 16 << 10

	// adminConnections is the connection limit of the admin port. The port for health checks has
	// the same limit.
	adminConnections = 32

	// ReservedDescriptors is the number of file descriptors to reserve on top of the public port's
	// connection limit. It covers the connections of the admin and health ports. It also covers the
	// few connections that each of the three ports accepts above its limit, for example to send
	// them a refusal (see conns.MaxRefused), the event loops, and the pipes of large responses.
	ReservedDescriptors = 2*adminConnections + 3*conns.MaxRefused + lean.MaxLoops + 2*writev.MaxBursts
)

// Ports opens listeners.
type Ports struct {
	Listen func(address string) (net.Listener, error)
	Fail   func(error) // called when a listener fails
	Log    *slog.Logger
}

// Admin serves the admin port until the returned server is closed.
func (p Ports) Admin(address string, h http.Handler) (*http.Server, error) {
	return p.open("the administrator", address, pacedServer(h))
}

// pacedServer returns a server that drops slow clients, and limits headers only by their size.
func pacedServer(h http.Handler) *http.Server {
	return &http.Server{
		Handler:             pace.New(pace.Default(), 0).Handler(h),
		ReadHeaderTimeout:   readHeaderTimeout,
		MaxHeaderValueCount: http.DefaultMaxHeaderBytes,
	}
}

// Health serves the port for health checks until the returned server is closed. Anybody may reach
// that port, so its responses say only whether the server is ready, without a reason.
func (p Ports) Health(address string, s *State) (*http.Server, error) {
	mux := probes(func(w http.ResponseWriter, _ *http.Request) {
		if s.Unready() != "" {
			writeText(w, http.StatusServiceUnavailable, "not ready")
			return
		}
		writeText(w, http.StatusOK, "ready")
	})
	return p.open("health checks", address, &http.Server{Handler: mux, MaxHeaderBytes: 4 << 10, ReadTimeout: readHeaderTimeout})
}

func (p Ports) open(purpose, address string, s *http.Server) (*http.Server, error) {
	l, err := p.Listen(address)
	if err != nil {
		return nil, fmt.Errorf("listen for %s: %w", purpose, err)
	}
	s.IdleTimeout, s.ConnState = idleTimeout, conns.TrackState
	go p.serve(s, conns.New(l, conns.Options{
		Max:      func() int { return adminConnections },
		KeepUsed: keepUsed,
		Refusal:  tooManyConnections(),
		Log:      p.Log,
	}))
	return s, nil
}

// Internal serves requests of other nodes until l is closed.
func (p Ports) Internal(l net.Listener, h http.Handler) {
	go p.serve(pacedServer(h), l)
}

func (p Ports) serve(s *http.Server, l net.Listener) {
	var err error
	if s.TLSConfig != nil {
		err = s.ServeTLS(l, "", "")
	} else {
		err = s.Serve(l)
	}
	if !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		p.Fail(fmt.Errorf("serve %s: %w", l.Addr(), err))
	}
}

func tooManyConnections() []byte {
	p := problem.Problem{Status: http.StatusServiceUnavailable, Code: "too-many-connections",
		Detail: "the connection limit is reached, and no connection is idle"}
	return p.Response(http.Header{"Retry-After": {"1"}, "Access-Control-Allow-Origin": {"*"}})
}

// PublicOptions configure the port for clients.
type PublicOptions struct {
	Handler        http.Handler
	Async          func() async.Handler // see lean.Options.Async
	TLS            *tls.Config          // nil for plain TCP
	Connections    func() int           // returns the current limit on open connections
	HeaderBytes    int
	ReceiveWindow  int   // see httpapi.ReceiveWindow
	UnreadBytes    int64 // see conns.Options.UnreadBytes
	AllHeaderBytes int64 // see conns.Options.HeadBytes
	Lean           bool  // serve small requests with package lean, unless there is TLS
}

// Public is the port for clients. It speaks HTTP/1.1 and HTTP/2. Without TLS, a client must start
// with HTTP/2 directly ("prior knowledge"), and cannot upgrade from HTTP/1.1.
type Public struct {
	// Server is the net/http server. It serves every request that does not take the fast path for
	// small requests (package lean).
	Server *http.Server

	ports   Ports
	options PublicOptions
	pacer   *pace.Pacer
	// front is the fast path; nil with TLS, or if PublicOptions.Lean is false.
	front    *lean.Server
	listener atomic.Pointer[conns.Listener] // nil until Open
}

// Public returns the port for clients. It does not listen until its Open method is called.
func (p Ports) Public(o PublicOptions) *Public {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	// A client that sends its body slowly can hold a connection for minutes. So at most a quarter
	// of the allowed connections may be waiting for the bytes of a body at the same time.
	pacer := pace.New(pace.Default(), max(o.Connections()/4, 1))
	return &Public{ports: p, options: o, pacer: pacer, Server: &http.Server{
		Handler:           conns.TrackRequests(conns.AllowHalfClose(pacer.Handler(o.Handler))),
		Protocols:         protocols,
		MaxHeaderBytes:    o.HeaderBytes,
		ReadHeaderTimeout: readHeaderTimeout,
		IdleTimeout:       idleTimeout,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          httpapi.MaxStreams,
			MaxReceiveBufferPerConnection: o.ReceiveWindow,
			MaxReceiveBufferPerStream:     o.ReceiveWindow,
			MaxReadFrameSize:              maxFrame,
		},
		ConnState: conns.TrackState,
		ErrorLog:  slog.NewLogLogger(p.Log.Handler(), slog.LevelDebug),
		TLSConfig: o.TLS,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return httpapi.ConnContext(writev.Context(conns.Context(ctx, conn), conn))
		},
		// Headers are limited by their size alone.
		MaxHeaderValueCount: o.HeaderBytes,
		// On a slow link, a response of low priority would get no bytes until the pacer resets it.
		DisableClientPriority: true,
	}}
}

// Open starts serving, and returns the address that it listens at.
func (p *Public) Open(address string) (string, error) {
	raw, err := p.ports.Listen(address)
	if err != nil {
		return "", fmt.Errorf("listen for clients: %w", err)
	}
	o := &p.options
	limited := conns.New(raw, conns.Options{
		HeadBytes:   o.AllHeaderBytes,
		UnreadBytes: o.UnreadBytes,
		Window:      o.ReceiveWindow,
		Max:         o.Connections,
		KeepUsed:    keepUsed,
		Spare:       true,
		Log:         p.ports.Log,
	})
	p.listener.Store(limited)
	var l net.Listener = limited
	if o.Lean && o.TLS == nil {
		p.front = lean.New(limited, lean.Options{Handler: o.Handler, Async: o.Async, Pacer: p.pacer, Log: p.ports.Log})
		p.Server.Handler = p.front.Reclaim(p.Server.Handler)
		go func() {
			if err := p.front.Serve(); !errors.Is(err, http.ErrServerClosed) {
				p.ports.Fail(fmt.Errorf("serve %s: %w", raw.Addr(), err))
			}
		}()
		l = p.front.Fallback()
	}
	go p.ports.serve(p.Server, writev.Listener(l))
	return raw.Addr().String(), nil
}

// Stats returns the port's connection statistics. It returns false if Open has not been called yet.
func (p *Public) Stats() (conns.Stats, bool) {
	if l := p.listener.Load(); l != nil {
		return l.Stats(), true
	}
	return conns.Stats{}, false
}

// Shed is conns.Listener.Shed. Call it only after Open.
func (p *Public) Shed() int { return p.listener.Load().Shed() }

// StopListening refuses new connections, and goes on serving the open ones. Call it only after
// Open.
func (p *Public) StopListening() error { return p.listener.Load().Retire() }

// Shutdown waits up to keepUsed for recently used connections to send a last request. It then stops
// listening, closes idle connections, and waits for the requests in progress.
func (p *Public) Shutdown(ctx context.Context) (err error) {
	if l := p.listener.Load(); l != nil {
		l.WaitIdle(ctx)
	}
	if p.front != nil {
		err = p.front.Shutdown(ctx)
	}
	return errors.Join(err, p.Server.Shutdown(ctx))
}

// Close closes all connections.
func (p *Public) Close() (err error) {
	if p.front != nil {
		err = p.front.Close()
	}
	return errors.Join(err, p.Server.Close())
}

// Late is an http.Handler whose real handler is set later, so that a port can be opened while the
// server is still starting. The zero value is ready to use.
type Late struct{ handler atomic.Pointer[http.Handler] }

// Set passes all later requests to h.
func (l *Late) Set(h http.Handler) { l.handler.Store(&h) }

// ServeHTTP passes the request to the handler given to Set. Before Set is called, it responds with
// 503 and Retry-After.
func (l *Late) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := l.handler.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	w.Header().Set("Retry-After", "1")
	problem.Write(w, problem.Problem{Status: http.StatusServiceUnavailable, Code: "unavailable", Detail: "the node is starting"})
}

// Under returns a handler that sends requests with the given path prefix to the handler that was
// passed to l.Set. It sends all other requests to rest. Until Set is called, it sends every request
// to rest.
func (l *Late) Under(prefix string, rest http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := l.handler.Load(); h != nil && strings.HasPrefix(r.URL.Path, prefix) {
			(*h).ServeHTTP(w, r)
			return
		}
		rest.ServeHTTP(w, r)
	})
}
