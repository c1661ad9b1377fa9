package server

import (
	"fmt"
	"net/http"

	"ursula/core/httpapi/conns"
)

// openHealth answers load balancers on an address of its own, if there is one. It tells
// strangers whether the node serves, and not why it does not.
func (s *Server) openHealth() error {
	if s.config.HealthListen == "" {
		return nil
	}
	l, err := s.env.Listen(s.config.HealthListen)
	if err != nil {
		return fmt.Errorf("listen for health checks: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", healthz)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if s.unready() != "" {
			say(w, http.StatusServiceUnavailable, "not ready")
			return
		}
		say(w, http.StatusOK, "ready")
	})
	s.health = &http.Server{
		Handler: mux, MaxHeaderBytes: 4 << 10,
		ReadTimeout: readHeaderTimeout, IdleTimeout: idleTimeout, ConnState: conns.TrackState,
	}
	s.serve(s.health, s.limited(l, adminConnections, nil))
	return nil
}

// withHealth answers probes, which come under any Host and tell nothing that is
// worth guarding.
func (s *Server) withHealth(rest http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", healthz)
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.Handle("/", rest)
	return mux
}

func healthz(w http.ResponseWriter, _ *http.Request) { say(w, http.StatusOK, "ok") }
