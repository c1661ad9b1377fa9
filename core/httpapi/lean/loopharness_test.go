package lean

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"ursula/core/httpapi/async"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/writev"
)

// ioMode is how a loop gets its input.
type ioMode string

const (
	withPoller    ioMode = "poller"
	withoutPoller ioMode = "no poller" // the mode used on macOS
	withoutSocket ioMode = "no socket" // the mode used in the simulation
)

func ioModes() []ioMode { return []ioMode{withPoller, withoutPoller, withoutSocket} }

func inEachMode(t *testing.T, test func(t *testing.T, mode ioMode)) {
	for _, mode := range ioModes() {
		t.Run(string(mode), func(t *testing.T) { test(t, mode) })
	}
}

// wrappedListener hides the type of a TCP listener, and for withoutSocket also that of its
// connections.
type wrappedListener struct {
	net.Listener
	mode ioMode
}

func (l wrappedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && l.mode == withoutSocket {
		conn = struct{ net.Conn }{conn}
	}
	return conn, err
}

// loopSetup describes a server with an async.Handler, wired as in package ports.
type loopSetup struct {
	mode     ioMode
	handler  http.HandlerFunc // serves all requests, also those of the loop
	declines func(async.Request) bool
	submit   func(round)
	limits   conns.Options
}

func (s loopSetup) start(t testing.TB) *bench {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if s.mode != withPoller {
		l = wrappedListener{l, s.mode}
	}
	b := &bench{t: t, lean: New(conns.New(l, s.limits), Options{
		Handler: servedBy("lean", s.handler), Async: func() async.Handler { return &fakeAsync{setup: s} },
	})}
	b.rest = &http.Server{
		Handler: b.lean.Reclaim(servedBy("net/http", s.handler)), ConnContext: writev.Context, ConnState: conns.TrackState,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0),
	}
	go func() { _ = b.lean.Serve() }()
	go func() { _ = b.rest.Serve(writev.Listener(b.lean.Fallback())) }()
	t.Cleanup(func() {
		_, _ = b.rest.Close(), b.lean.Close()
		if !t.Failed() { // a failed test may leave requests incomplete
			_ = b.lean.Shutdown(context.Background()) // hangs if a connection has leaked
		}
	})
	return b
}

// startManual starts an echo server whose test completes the requests. The loop declines the body
// "decline".
func startManual(t *testing.T, mode ioMode) (*bench, <-chan round) {
	rounds := make(chan round, 2*maxPipelined)
	return loopSetup{
		mode: mode, handler: echo, submit: func(r round) { rounds <- r },
		declines: func(r async.Request) bool { return string(r.Body) == "decline" },
	}.start(t), rounds
}

// fakeAsync is the async.Handler of one loop.
type fakeAsync struct {
	setup    loopSetup
	prepared round
}

func (h *fakeAsync) Prepare(response http.Header, r async.Request) async.Responder {
	response.Set("Server", "loop")
	if h.setup.declines != nil && h.setup.declines(r) {
		response.Set("Declined", "yes")
		return nil
	}
	r.Body = bytes.Clone(r.Body)
	p := &preparedRequest{r, h.setup.handler}
	h.prepared = append(h.prepared, p)
	return p
}

func (h *fakeAsync) Submit() {
	if r := h.prepared; len(r) > 0 {
		h.prepared = nil
		h.setup.submit(r)
	}
}

type preparedRequest struct {
	async.Request
	handler http.HandlerFunc
}

func (p *preparedRequest) Respond(w http.ResponseWriter) {
	r := *p.HTTP
	r.Body = io.NopCloser(bytes.NewReader(p.Body))
	p.handler(w, &r)
}

// round holds the requests of one Submit.
type round []*preparedRequest

// complete completes the requests in reverse order.
func (r round) complete() {
	for i := range r {
		r[len(r)-1-i].Completion.Complete()
	}
}

// completeConcurrently completes each request from its own goroutine.
func (r round) completeConcurrently() {
	for _, p := range r {
		go p.Completion.Complete()
	}
}

// expect compares the concatenated bodies, in which "+" precedes each pipelined one.
func (r round) expect(t *testing.T, want string) round {
	t.Helper()
	got := ""
	for _, p := range r {
		if p.Pipelined {
			got += "+"
		}
		got += string(p.Body)
	}
	if got != want {
		t.Fatalf("submitted %q, want %q", got, want)
	}
	return r
}

// pipelineOf returns a request for echo with each body.
func pipelineOf(path string, bodies ...string) (requests string) {
	for _, body := range bodies {
		requests += echoing(path, body)
	}
	return requests
}

// expectEchoes reads the loop's responses to pipelineOf.
func (c *client) expectEchoes(path string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		c.expect("loop", path+" "+body)
	}
}
