package node

import (
	"context"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/feature"
	"ursula/core/node/datadir"
	"ursula/core/node/suspect"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/journal"
)

// beginRun records in the directory that the node runs. Call it after the journal is read, and
// before anything is acknowledged.
func (n *Node) beginRun() error {
	if why := n.directory.Suspicion(); why != "" {
		n.options.Logger.Warn("this start may have lost acknowledged data; unless other members have it, offsets in it get 410", "why", why)
	}
	return n.directory.BeginRun()
}

// suspectCut returns journal.Options.BeforeCut for a directory.
func suspectCut(d *datadir.Directory) func(journal.Tail) error {
	return func(tail journal.Tail) error {
		if tail.Torn || tail.Offset < d.Reached(tail.Segment) {
			return d.Suspect("the end of the journal is torn or damaged")
		}
		return nil
	}
}

// refreshPause is the least time between two records of the journal's growth. After a kill, the
// loss of only the writes of that last moment goes unnoticed.
const refreshPause = 250 * time.Millisecond

// refreshRun replaces the directory's record of this run while the journal grows.
func (n *Node) refreshRun(ctx context.Context) {
	for {
		select {
		case <-n.journal.grown:
		case <-ctx.Done():
			return
		}
		// It fails on a full disk. The older record stays true then.
		_ = n.directory.RefreshRun(n.journal.logs.Ends())
		_ = backoff.Sleep(ctx, refreshPause)
	}
}

// mayHaveLost is raftgroup.Options.MayHaveLost.
func (h *Host) mayHaveLost(ctx context.Context, e *raftgroup.Engine, term uint64) (bool, error) {
	// The cluster's version is not known before the member list.
	if max(h.groups.FeatureVersion(), e.Replica().FeatureVersion()) < feature.Renewal {
		return false, nil
	}
	election := suspect.Election{Group: e.Group(), Term: term}
	lost, err := suspect.Poll(ctx, e.Voters(), func(ctx context.Context, voter string) (suspect.Answer, error) {
		if h.o.Cluster == nil || voter == h.id.NodeID {
			return h.suspects.Answer(h.id.NodeID, election), nil
		}
		return suspect.Call.Ask(ctx, h.o.Cluster.Calls, voter, election)
	})
	if lost && h.o.Cluster != nil {
		h.o.Logger.Info("a majority of the group's voters may have had a suspect start; new appends get new incarnations", "group", e.Group())
	}
	return lost, err
}

// Suspects returns the part that answers suspect.Call.
func (h *Host) Suspects() *suspect.Tracker { return h.suspects }
