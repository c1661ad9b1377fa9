package node

import (
	"context"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/feature"
	"ursula/core/node/suspect"
)

// beginRun records in the directory that the node runs. Call it after the journal is read, and
// before anything is acknowledged.
func (n *Node) beginRun() error {
	if why := n.directory.Suspicion(); why != "" {
		n.options.Logger.Warn("this start may have lost acknowledged data; unless other members have it, offsets in it get 410", "why", why)
	}
	return n.directory.BeginRun()
}

// refreshEvery is how old a copy of a running node's directory can be, and still pass for the
// original after that node was killed.
const refreshEvery = time.Second

// refreshRun replaces the directory's record of this run while the journal grows.
func (n *Node) refreshRun(ctx context.Context) {
	var frames int64
	for backoff.Sleep(ctx, refreshEvery) == nil {
		if now := int64(n.journal.logs.Stats().Frames); now != frames && n.directory.RefreshRun() == nil {
			frames = now
		}
	}
}

// mayHaveLost is raftgroup.Options.MayHaveLost.
func (h *Host) mayHaveLost(ctx context.Context, group uint32, voters []string) (bool, error) {
	if h.groups.FeatureVersion() < feature.Renewal {
		return false, nil
	}
	lost, err := suspect.Poll(ctx, voters, func(ctx context.Context, voter string) (bool, error) {
		if h.o.Cluster == nil || voter == h.id.NodeID {
			return h.suspects.IsSuspect(group), nil
		}
		return suspect.Call.Ask(ctx, h.o.Cluster.Calls, voter, group)
	})
	if lost && h.o.Cluster != nil {
		h.o.Logger.Info("a majority of the group's voters may have had a suspect start; new appends get new incarnations", "group", group)
	}
	return lost, err
}

// IsSuspect reports whether the replica of a group may lack entries that it has acknowledged. It
// answers suspect.Call.
func (h *Host) IsSuspect(group uint32) bool { return h.suspects.IsSuspect(group) }
