package raftgroup

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftnode"
	"ursula/core/stream"
)

// loadChildState prepares the child of a split to start from its initial state, which is in
// Options.Child. It returns that state, for Raft to restore. It returns nil if the group must not
// start from that state (see childStateOutdated).
//
// loadChildState always replaces the engine's Options.Child with a copy that describes the split
// but has no streams. The original holds references to index tables. If the engine kept the
// original, those tables could never be deleted while the engine is open.
func (e *Engine) loadChildState() (*raftnode.Initial, error) {
	o := &e.options
	child := o.Child
	if child != nil {
		o.Child = child.WithoutState()
	}
	if outdated, err := o.childStateOutdated(); err != nil || outdated {
		return nil, err
	}
	state, err := child.Machine()
	if err != nil {
		return nil, fmt.Errorf("state that the group begins with: %w", err)
	}
	return &raftnode.Initial{
		End: End{Term: child.Term, Index: child.Index}, Voters: o.Child.Voters, State: &decoder{applied: child.Index, state: state},
		Freeze: func() raftnode.Snapshot {
			return localSnapshot{stateSnapshot{child.Index, child.Snapshot()}, &e.snapshotTables}
		},
	}, nil
}

// childStateOutdated reports whether the group must not start from the initial state in
// Options.Child. It returns true in three cases:
//   - Options.Child is nil.
//   - This node has a snapshot of the group.
//   - This node has dropped an earlier replica of the group.
//
// The last case occurs if this node was removed from the child group, and then restarts, and its
// replica of the parent calls Options.Split again. The initial state still lists this node as a
// voter. If several former voters started from that state, they could form a majority of the old
// configuration, and elect a second leader. So the node must not recreate its replica.
func (o *Options) childStateOutdated() (bool, error) {
	if o.Child == nil {
		return true, nil
	}
	if newest, err := o.Snapshots.List(); err != nil || len(newest) > 0 {
		return true, err
	}
	at, err := raftnode.ReleasedAt(o.Stable)
	return at != (End{}), err
}

// MayInherit reports whether a node that a split names as a voter may start the child from its
// initial state. The other arguments are the node's stable store of the parent, and its stores of
// the child. It may not in two cases:
//   - It has a release position in the child: it has dropped a replica, or a leader is filling an
//     empty one.
//   - It has no log of the child, and its release position in the parent is not before the split.
//     So it has got the parent only afterwards, and the voter may have been an earlier disk, whose
//     acknowledgements this one lacks.
func MayInherit(child *stream.Child, parent, stable raft.StableStore, logs raft.LogStore) (bool, error) {
	if at, err := raftnode.ReleasedAt(stable); err != nil || at != (End{}) {
		return false, err
	}
	if last, err := logs.LastIndex(); err != nil || last > 0 {
		return err == nil, err
	}
	at, err := raftnode.ReleasedAt(parent)
	return err == nil && at.Before(End{Term: child.Term, Index: child.Index}), err
}

// LeadFirst tries to make this node the first leader of the child of a split.
func (e *Engine) LeadFirst(ctx context.Context) error {
	if e.options.Child == nil {
		return nil
	}
	return e.owner.CampaignAfter(ctx, e.options.Child.Term)
}

// reportSplit calls Options.Split if the replica holds the initial state of a child that has not
// been reported yet. It returns true if a split has begun or ended since its last call.
func (e *Engine) reportSplit() (changed bool) {
	child := e.replica.Child()
	if child == e.lastChild {
		return false
	}
	e.lastChild = child
	if child != nil && e.options.Split != nil {
		e.options.Split(child)
	}
	return true
}

// splitSaveDelay keeps the parent's snapshot from slowing down the requests that have waited for
// the split.
const splitSaveDelay = time.Second

// saveSplit asks for a snapshot after each of the two entries of a split. A restart would replay
// the first without a stream.SplitPreparation, and so read the whole index. A snapshot from before
// the second still has the child's state, which every new replica of the parent would receive.
func (e *Engine) saveSplit() {
	e.mustSave.Store(true)
	if cache := e.options.Cache; cache != nil {
		time.AfterFunc(splitSaveDelay, cache.Wake)
	}
}
