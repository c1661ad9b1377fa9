package node

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/replication/raftgroup"
)

// checkLogs lets Cluster.Check judge the directory before it votes or answers.
func (n *Node) checkLogs(ctx context.Context, groups []*nodeGroup, options []raftgroup.Options) error {
	if !n.inUse() || n.options.Cluster.Check == nil {
		return nil
	}
	ends, err := n.releasedEnds()
	if err != nil {
		return err
	}
	for i, g := range groups {
		if ends[g.id], err = raftgroup.LogEnd(&options[i]); err != nil {
			return fmt.Errorf("group %d: %w", g.id, err)
		}
	}
	return n.options.Cluster.Check(ctx, ends)
}

// releasedEnds returns, by group, where the logs of dropped replicas ended, and those of replicas that wait for the group that
// they were split from.
func (n *Node) releasedEnds() ([]LogEnd, error) {
	known := n.logs.Groups()
	ends := make([]LogEnd, max(n.id.Groups, int(slices.Max(append(known, 0)))+1))
	for _, id := range known {
		log := n.logs.Log(id)
		end, err := raftgroup.LogEnd(&raftgroup.Options{Stable: log, Logs: log})
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", id, err)
		}
		ends[id] = end
	}
	return ends, nil
}

// LogEnds returns where the logs of all groups end, as Cluster.Check gets it.
func (n *Node) LogEnds() ([]LogEnd, error) {
	replicas := n.replicas() // before the logs: one may open meanwhile
	ends, err := n.releasedEnds()
	if err != nil {
		return nil, err
	}
	for _, g := range replicas {
		ends[g.id] = g.local.LogEnd()
	}
	return ends, nil
}
