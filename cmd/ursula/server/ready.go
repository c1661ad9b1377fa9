package server

import (
	"net/http"
	"time"

	"ursula/control/membership/detector"
	"ursula/core/replication/raftgroup"
)

// readyz says whether the server takes requests: not while it recovers, not once it
// drains, and in a cluster not while there are groups that it cannot serve.
func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	if why := s.unready(); why != "" {
		say(w, http.StatusServiceUnavailable, "not ready: "+why)
		return
	}
	// An identity provider's outage must not take all servers out of service: file tokens, signed
	// URLs and public streams work without its keys.
	if s.issuer != nil {
		if problem := s.issuer.Problem(); problem != nil {
			say(w, http.StatusOK, "ready, but "+problem.Error())
			return
		}
	}
	say(w, http.StatusOK, "ready")
}

func (s *Server) unready() string {
	switch {
	case s.draining.Load():
		return "it is stopping"
	case !s.ready.Load():
		return "it is starting: " + s.starting.String()
	case s.edge != nil:
		return s.edge.unready()
	case s.cluster == nil:
		return ""
	}
	return s.cluster.reconciler.Load().Unserved()
}

// outage is how long a group may be without a leader until the node is not ready:
// longer than it takes to miss a leader that has fallen silent, to elect another, and
// to hear of it. The cluster began with so many groups.
func outage(groups int) time.Duration {
	return 2*raftgroup.TimersFor(groups).Heartbeat + 2*detector.Timeout
}
