package raftnode

import (
	"github.com/hashicorp/raft"

	"ursula/core/base/stats"
)

// Elections returns the counts of Options.Elections.
func (n *Node) Elections() Elections { return stats.Snapshot(n.options.Elections) }

// Observe calls a function for each observation, on the goroutine of Raft that makes it.
func (n *Node) Observe(observe func(data any)) {
	n.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		observe(o.Data)
		return false
	}))
}
