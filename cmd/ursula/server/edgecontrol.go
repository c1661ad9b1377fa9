package server

import (
	"net/http"

	"ursula/core/base/rpc"

	"ursula/core/httpapi/problem"
)

// edgeControlHandler has nodes answer requests about subscriptions, of which an edge has no part:
// the one that drives the subscription, or else any.
func (s *Server) edgeControlHandler() http.Handler {
	hop := newSubscriptionHop(nil, s.node.LeaderOfHome, s.edge.open(rpc.ServiceControl), s.telemetry.Inject)
	hop.here = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id := s.edge.reachable(); id != "" {
			hop.pass(w, r, id)
			return
		}
		w.Header().Set("Retry-After", "1")
		problem.Write(w, problem.Problem{Status: http.StatusServiceUnavailable, Code: "unavailable", Detail: s.edge.unready()})
	})
	return hop
}
