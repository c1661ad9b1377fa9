package server

import (
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"ursula/control/admin"
	"ursula/control/console"
	"ursula/control/membership"
	"ursula/control/placement/place"
)

// consoles serve people with a browser at the two ports. Each is nil until the server is open, or for good.
type consoles struct{ admin, public atomic.Pointer[http.Handler] }

// openConsoles begins to serve them.
func (s *Server) openConsoles() {
	options := console.Options{Streams: s.telemetry.Middleware(s.handler), Access: s.access, URL: s.urlFor, Status: s.status}
	if s.edge != nil {
		options.EdgeHealth = s.monitor.health
	}
	if s.config.ConsoleAtAdmin() {
		h := admin.Protect(s.config.AdminNames(), console.New(options))
		s.consoles.admin.Store(&h)
	}
	if s.config.ConsoleAtPublic() {
		options.Streams, options.Public = s.handler, true
		var h http.Handler = console.New(options)
		s.consoles.public.Store(&h)
	}
}

// withConsole serves a console, if there is one by now, beside everything else.
func withConsole(found *atomic.Pointer[http.Handler], rest http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := found.Load(); h != nil && strings.HasPrefix(r.URL.Path, console.Root) {
			(*h).ServeHTTP(w, r)
			return
		}
		rest.ServeHTTP(w, r)
	})
}

// urlFor returns the base URL of the public port for a person who has reached the server as r says.
func (s *Server) urlFor(r *http.Request) string {
	if s.config.PublicURL != "" {
		return strings.TrimSuffix(s.config.PublicURL, "/")
	}
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, port, _ := net.SplitHostPort(s.config.Listen) // Validate has checked it
	scheme := "http://"
	if s.secure != nil {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(strings.Trim(host, "[]"), port)
}

// status describes the cluster, or a standalone node as if it were one.
func (s *Server) status() (place.Status, bool) {
	if s.edge != nil {
		return s.edge.status()
	}
	if s.cluster != nil {
		k := s.cluster.reconciler.Load()
		if k == nil {
			return place.Status{}, false
		}
		return k.Status(), true
	}
	groups, id := groupsPort{s.node}, s.config.Cluster.NodeID
	own := groups.View()
	report := place.NewReport(0, s.node.Unfit(), place.Cold{}, own)
	report.Bill, report.Volume = s.bill(), s.volume()
	report.Health = s.monitor.health()
	list := membership.List{Groups: s.node.Groups(), Members: []membership.Member{{ID: id, Address: s.config.Listen, State: membership.Active}}}
	view := place.Assemble(list, groups.Slots(), own, map[string]place.Report{id: report})
	status := place.Summarize(list, view, place.DefaultLimits())
	status.Standalone = true
	return status, true
}
