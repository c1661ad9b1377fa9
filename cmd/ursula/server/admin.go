package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/pprof"

	"ursula/control/admin"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/pace"
)

// openAdmin begins to answer on the admin port, where a start that takes long
// can be watched. It is closed last: who finds nobody there may start the next
// process, which needs the data directory.
func (s *Server) openAdmin() error {
	l, err := s.env.Listen(s.config.AdminListen)
	if err != nil {
		return fmt.Errorf("listen for the administrator: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", s.untilClosing(s.telemetry.Handler()))
	if s.config.Edge() {
		mux.HandleFunc("/v1/", refuseAtEdge)
	} else {
		mux.Handle("/v1/scrub", s.untilClosing(http.HandlerFunc(s.serveScrub)))
		mux.Handle("/v1/backups", s.untilClosing(http.HandlerFunc(s.serveBackups)))
		mux.Handle("/v1/backups/", s.untilClosing(http.HandlerFunc(s.serveBackups)))
		mux.Handle("/v1/node/former-stores", s.untilClosing(http.HandlerFunc(s.stores.serveAdmin)))
		mux.Handle("/v1/node/former-stores/", s.untilClosing(http.HandlerFunc(s.stores.serveAdmin)))
		mux.Handle("/v1/", s.untilClosing(http.HandlerFunc(s.serveClusterAdmin)))
	}
	if s.config.Pprof {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	names := s.config.AdminNames()
	rest := s.withHealth(admin.Guard(names, s.access, mux))
	s.admin = &http.Server{
		Handler:           pace.New(pace.Default(), 0).Handler(withConsole(&s.consoles.admin, rest)),
		ReadHeaderTimeout: readHeaderTimeout, IdleTimeout: idleTimeout, ConnState: conns.TrackState,
	}
	s.serve(s.admin, s.limited(l, adminConnections, nil))
	return nil
}

// untilClosing keeps requests from what is being closed.
func (s *Server) untilClosing(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.closing.Load() {
			say(w, http.StatusServiceUnavailable, "the node is stopping")
			return
		}
		h.ServeHTTP(w, r)
	})
}

func say(w http.ResponseWriter, status int, what string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, what+"\n")
}
