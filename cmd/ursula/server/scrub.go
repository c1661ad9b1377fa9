package server

import (
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"ursula/core/httpapi/ports"

	"ursula/core/base/rpc"

	"ursula/control/admin"
	"ursula/core/objstore/blockcache"
)

// scrubbedKey is the metadata entry that changes after each scrub. Edges follow it.
const scrubbedKey = "cluster/scrubbed"

// scrubCallTimeout bounds the wait for a member's answer. The work itself goes on in the background.
const scrubCallTimeout = 5 * time.Second

// clusterScrub passes the steps of a scrub on to all members.
type clusterScrub struct {
	local   *nodeScrub
	cluster *member // nil on a standalone node
	handler http.Handler
}

var _ admin.Scrubber = (*clusterScrub)(nil)

// openScrub serves the operator's API for scrubs, and limits the age of the block cache.
func (s *Server) openScrub() error {
	if s.copies == nil || s.config.Cold.CacheBytes == 0 {
		if err := blockcache.RemoveFile(s.env.FS, filepath.Join(s.config.Data, "cache")); err != nil {
			return err
		}
	}
	secret, err := s.openSecret()
	if err != nil {
		return err
	}
	scrub := &clusterScrub{local: newNodeScrub(s), cluster: s.cluster}
	scrub.handler = admin.NewScrub(scrub, secret.Get, s.log)
	s.scrub.Store(scrub)
	if s.cluster != nil {
		s.cluster.Links.Handle(rpc.Scrub, scrub.answer)
	}
	return nil
}

// openSecret returns the cluster's secret. A standalone node has one of its own.
func (s *Server) openSecret() (_ *admin.Secret, err error) {
	if s.cluster != nil {
		return s.cluster.Secret, nil
	}
	if s.secret == nil {
		s.secret, err = admin.OpenSecret(s.node.Directory(), s.log)
	}
	return s.secret, err
}

// serveScrub answers requests for /v1/scrub.
func (s *Server) serveScrub(w http.ResponseWriter, r *http.Request) {
	if scrub := s.scrub.Load(); scrub != nil && s.opened.Load() {
		scrub.handler.ServeHTTP(w, r)
		return
	}
	ports.Starting(w)
}

// Scrub implements admin.Scrubber.
func (s *clusterScrub) Scrub(ctx context.Context, r admin.ScrubRequest) (admin.ScrubStatus, error) {
	status := admin.ScrubStatus{Groups: s.local.node.Groups()}
	if r.Step == admin.ScrubEdges {
		return status, s.tellEdges(ctx, r.Request)
	}
	status.Nodes = []admin.NodeScrub{s.local.step(r)}
	if s.cluster == nil {
		return status, nil
	}
	members := s.cluster.Members.List().Members
	if len(members) == 0 {
		return status, rpc.ErrStarting
	}
	for _, m := range members {
		if m.ID != s.local.id {
			status.Nodes = append(status.Nodes, admin.NodeScrub{Node: m.ID})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, scrubCallTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for i := 1; i < len(status.Nodes); i++ {
		asked.Go(func() {
			if err := s.ask(ctx, r, &status.Nodes[i]); err != nil {
				status.Nodes[i].Unreachable = err.Error()
			}
		})
	}
	asked.Wait()
	return status, nil
}

func (s *clusterScrub) ask(ctx context.Context, r admin.ScrubRequest, member *admin.NodeScrub) error {
	question, err := json.Marshal(r)
	if err != nil {
		return err
	}
	answer, err := s.cluster.Links.Call(ctx, member.Node, rpc.Scrub, question)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, member)
}

// answer answers rpc.Scrub.
func (s *clusterScrub) answer(_ context.Context, _ string, payload []byte) ([]byte, error) {
	var r admin.ScrubRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}
	if s.cluster.Reconciler() == nil {
		return nil, rpc.ErrStarting
	}
	return json.Marshal(s.local.step(r))
}

func (s *clusterScrub) tellEdges(ctx context.Context, request string) error {
	if s.cluster == nil {
		return nil
	}
	return s.local.node.ClusterMetadata(scrubbedKey).Update(ctx, func([]byte) ([]byte, error) { return []byte(request), nil })
}

// scrubEdge empties an edge's block cache twice a day, and after each scrub of the cluster.
func (s *Server) scrubEdge() {
	if s.copies == nil {
		return
	}
	s.edge.Go(s.copies.ClearRegularly)
	s.edge.Go(func(ctx context.Context) {
		for version := uint64(0); ; {
			var err error
			if _, version, err = s.node.ClusterMetadata(scrubbedKey).Next(ctx, version); err != nil {
				return
			}
			if err := s.copies.Clear(); err != nil {
				s.log.Warn("deleted bytes may remain in the block cache", "error", err)
			} else {
				s.log.Info("emptied the block cache after a scrub")
			}
		}
	})
}
