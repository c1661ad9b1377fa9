package server

import (
	"crypto/rand"
	"net/http"

	"ursula/cmd/ursula/release"
	"ursula/control/admin"
	"ursula/control/placement/place"
)

// standaloneStatus returns the handler that describes a node without a cluster.
func (s *Server) standaloneStatus() http.Handler {
	status := func() place.Status { described, _ := s.status(); return described }
	h := admin.NewStandalone(status, admin.Options{Node: s.config.Cluster.NodeID, Version: release.Version(), Boot: rand.Text()})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.opened.Load() {
			refuseYet(w)
			return
		}
		h.ServeHTTP(w, r)
	})
}
