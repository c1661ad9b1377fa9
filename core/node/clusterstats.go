package node

import (
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
)

// ClusterStats is what a member of a cluster has seen and done so far.
type ClusterStats struct {
	Leaderless int // groups whose leader it does not know
	Elections  raftgroup.Elections
	Forward    forward.Stats
	ReadIndex  forward.ReadIndexStats
	Plans      forward.PlanStats // of groups of which it has no replica
}

// ClusterStats sums up all groups. It does not wait.
func (n *Node) ClusterStats() (s ClusterStats) {
	for _, g := range *n.groups.elsewhere.Load() {
		s.Forward = s.Forward.Add(g.remote.Stats())
	}
	for _, g := range n.replicas() {
		if g.local == nil {
			continue
		}
		if id, _ := g.local.Leader(); id == "" {
			s.Leaderless++
		}
		s.Elections = s.Elections.Add(g.local.Elections())
		if e, ok := g.engine.(*forward.Engine); ok {
			s.Forward = s.Forward.Add(e.Stats())
		}
	}
	if n.readIndex != nil {
		s.ReadIndex = n.readIndex.Stats()
	}
	if n.plans != nil {
		s.Plans = n.plans.Stats()
	}
	return s
}
