package ports

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"
)

// State tracks a server's progress from start to stop. Its methods are safe for concurrent use.
type State struct {
	Log *slog.Logger
	// Unserved returns the reason why the server cannot serve requests now, although its startup is
	// complete. It returns "" if the server can serve them.
	Unserved func() string
	// Degraded returns a problem that does not keep the server from serving, or nil if there is
	// none. /readyz mentions the problem in its response, but still reports the server as ready.
	Degraded func() error
	// RolloutBlocked returns the reason why a rollout must not yet restart the next server, or ""
	// if it may.
	RolloutBlocked func() string

	step                     atomic.Pointer[string]
	ready, stopping, closing atomic.Bool
}

// At records the current step of the server's startup.
func (s *State) At(step string) { s.step.Store(&step) }

func (s *State) currentStep() string {
	if step := s.step.Load(); step != nil {
		return *step
	}
	return "opening the data directory"
}

// LogStart waits firstPause before its first message. It doubles the pause after each message, up
// to longestPause.
const (
	firstPause   = 10 * time.Second
	longestPause = time.Minute
)

// LogStart periodically logs the current startup step until ctx is canceled, so that a slow start
// is visible.
func (s *State) LogStart(ctx context.Context) {
	begin := time.Now()
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		select {
		case <-time.After(pause):
			s.Log.Warn("not ready yet", "step", s.currentStep(), "elapsed", time.Since(begin).Round(time.Second))
		case <-ctx.Done():
			return
		}
	}
}

// SetReady records that startup is complete.
func (s *State) SetReady() { s.ready.Store(true) }

// SetStopping makes /readyz fail permanently.
func (s *State) SetStopping() { s.stopping.Store(true) }

// Stopping reports whether SetStopping was called.
func (s *State) Stopping() bool { return s.stopping.Load() }

// SetClosing is SetStopping, and also makes every handler that UntilClosing has wrapped respond
// with status 503 from now on.
func (s *State) SetClosing() {
	s.SetStopping()
	s.closing.Store(true)
}

// Unready returns the reason why a load balancer should send the server no requests. It returns ""
// if the server is ready.
func (s *State) Unready() string {
	switch {
	case s.stopping.Load():
		return "it is stopping"
	case !s.ready.Load():
		return "it is starting: " + s.currentStep()
	}
	return s.Unserved()
}

// DelayStop delays a shutdown, so that load balancers can first stop sending requests. When the
// stop context ends, /readyz starts to fail. After the given delay, the returned context is
// canceled. Until then, everything that runs under the returned context keeps serving.
//
// There is no delay if the server was never ready, because then no load balancer sends it requests.
func (s *State) DelayStop(stop context.Context, delay time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	unregister := context.AfterFunc(stop, func() {
		defer cancel()
		s.SetStopping()
		if !s.ready.Load() || delay == 0 {
			return
		}
		s.Log.Info("stopping: /readyz fails, and requests are still served", "delay", delay)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		unregister()
		cancel()
	}
}

// WithProbes returns a handler that answers /healthz and /readyz itself, and passes other requests
// to rest. The two probes deliberately bypass any Host or credential check in rest: a probe may
// have any Host header, and its response reveals nothing that needs a credential.
func (s *State) WithProbes(rest http.Handler) http.Handler {
	mux := probes(func(w http.ResponseWriter, r *http.Request) {
		why := s.Unready()
		if why == "" && r.URL.Query().Has("rollout") {
			why = s.RolloutBlocked()
		}
		if why != "" {
			writeText(w, http.StatusServiceUnavailable, "not ready: "+why)
		} else if problem := s.Degraded(); problem != nil {
			writeText(w, http.StatusOK, "ready, but "+problem.Error())
		} else {
			writeText(w, http.StatusOK, "ready")
		}
	})
	mux.Handle("/", rest)
	return mux
}

func probes(readyz http.HandlerFunc) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", readyz)
	return mux
}

// UntilClosing returns a handler that passes requests to h until SetClosing is called, and responds
// with status 503 afterwards. This keeps requests away from components that the server is closing.
func (s *State) UntilClosing(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.closing.Load() {
			writeText(w, http.StatusServiceUnavailable, "the node is stopping")
			return
		}
		h.ServeHTTP(w, r)
	})
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text+"\n")
}
