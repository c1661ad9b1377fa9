package server

import (
	"testing"
)

// Leadership goes around, without a bus: each node leads, ceases to lead, and follows
// first one and then another of the others.
func TestReadersWhileLeadersChange(t *testing.T) {
	t.Parallel()
	f := follow(t, &lanes{down: true})
	for range 2 {
		for _, successor := range f.servers {
			f.lead(successor)
			f.steps(1)
		}
	}
}

// lead makes a server the leader of all groups. What moves by itself meanwhile is moved
// again.
func (f *tailed) lead(successor running) {
	f.t.Helper()
	id := successor.config.Cluster.NodeID
	for successor.ledGroups() < successor.node.Groups() {
		for _, s := range f.servers {
			for _, e := range s.node.Host().Replicas() {
				if e.Leads() && s.Server != successor.Server {
					_ = e.Transfer(f.t.Context(), id) // or another did
				}
			}
		}
		f.step(1)
	}
}

func (s running) ledGroups() (count int) {
	for _, e := range s.node.Host().Replicas() {
		if e.Leads() {
			count++
		}
	}
	return count
}
