package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/formats"
	"ursula/core/base/pacer"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/core/routing"
	"ursula/core/stream"
)

// splitHost implements routing.Host.
type splitHost struct{ *Host }

// SplitState implements routing.Host.
func (h splitHost) SplitState(id uint32) (p routing.Parent, ok bool) {
	g := h.groups.Get(id)
	if g != nil {
		g.View(func(m *stream.Machine) {
			p = routing.Parent{
				Child:    m.Child(),
				Children: replica.Children(m),
				Leads:    g.Leads() && m.Err() == nil,
				Streams:  m.Streams(),
			}
		})
	}
	return p, g != nil
}

// PrepareSplit implements routing.Host.
func (h splitHost) PrepareSplit(ctx context.Context, parent, child uint32, all bool) error {
	g := h.groups.Get(parent)
	if g == nil {
		return replica.ErrNotHere
	}
	if g.SpilledFor.Load() == child {
		return h.countForSplit(ctx, g, child, all) // again only if the state has been replaced
	}
	// The first spill leaves little for the second, which must add each changed entry to the count
	// under the replica's lock.
	h.spillForSplit(ctx, g)
	if err := h.countForSplit(ctx, g, child, all); err != nil {
		return err
	}
	h.spillForSplit(ctx, g)
	g.SpilledFor.Store(child)
	return nil
}

const (
	// fewIdleEntries is how many cached entries of idle streams are not worth a spill before a
	// split.
	fewIdleEntries = 128
	// childPoll is how often spillForSplit checks whether the split has been applied.
	childPoll = 5 * time.Millisecond
)

// hasManyIdleEntries reports whether a spill would shorten a split, which visits each cached entry
// while the group waits.
func hasManyIdleEntries(m *stream.Machine) bool {
	entries, pinned := m.Cached()
	return entries-pinned > fewIdleEntries
}

// spillForSplit spills a replica that has many idle entries. It stops waiting for that if the
// leader goes ahead with the split, because the caller must then open the child.
func (h splitHost) spillForSplit(ctx context.Context, g *replica.Group) {
	r, needed := g.Engine.Replica(), false
	r.View(func(m *stream.Machine) { needed = hasManyIdleEntries(m) && m.Err() == nil && m.Child() == nil })
	if !needed || h.indexer.cache == nil {
		return
	}
	done := make(chan struct{})
	h.workers.Go(func() {
		defer close(done)
		if err := h.indexer.spill(g); err != nil {
			h.o.Logger.Warn("cannot move idle streams to the index before a split", "group", g.ID, "error", err)
		}
	})
	poll := time.NewTicker(childPoll)
	defer poll.Stop()
	for r.Child() == nil {
		select {
		case <-done:
			return
		case <-ctx.Done():
			return
		case <-poll.C:
		}
	}
}

// countForSplit counts the idle streams that a split will move, unless that has been done.
func (h splitHost) countForSplit(ctx context.Context, g *replica.Group, child uint32, all bool) error {
	job := h.o.Pacer.Begin(pacer.Index, g.Engine.Replica().IndexBytes(), nil)
	defer job.End()
	err := g.Engine.Replica().PrepareSplit(ctx, child, all, job.Yield)
	if errors.Is(err, stream.ErrIndex) {
		// The indexer reports and repairs the damage, and SplitState keeps the split waiting
		// meanwhile.
		return nil
	}
	return err
}

// preparedWait limits the wait for a voter's answer to forward.Prepared.
const preparedWait = time.Second

// OthersPreparing implements routing.Host. A voter that is down does
// not answer.
func (h splitHost) OthersPreparing(ctx context.Context, parent uint32) bool {
	g := h.groups.Get(parent)
	return g != nil && h.o.Cluster != nil && slices.ContainsFunc(g.Raft.Voters(), func(id string) bool {
		ctx, cancel := context.WithTimeout(ctx, preparedWait)
		defer cancel()
		return id != h.id.NodeID && errors.Is(forward.Prepared(ctx, h.o.Cluster.Calls, id, parent), forward.ErrRefused)
	})
}

// BeginSplit implements routing.Host.
func (h splitHost) BeginSplit(ctx context.Context, parent, child uint32, all bool) error {
	g := h.groups.Get(parent)
	if g == nil {
		return replica.ErrNotHere
	}
	return h.proposer.Do(ctx, parent, &stream.Command{Op: stream.OpSplit, Group: child, AllSlots: all, Voters: g.Raft.Voters()})
}

// EndSplit implements routing.Host.
func (h splitHost) EndSplit(ctx context.Context, parent, child uint32) error {
	return h.proposer.Do(ctx, parent, &stream.Command{Op: stream.OpSplitDone, Group: child})
}

// OpenChild implements routing.Host.
func (h splitHost) OpenChild(ctx context.Context, parent uint32, child *stream.Child) error {
	// Once the split is recorded, all voters have stored the child. A node that lacks it then has
	// been replaced, or has a new disk, and must not start as a voter of the first configuration.
	if !slices.Contains(child.Voters, h.id.NodeID) || h.slots.HasSplit(parent, child.Group) {
		return nil
	}
	if err := h.changing.Lock(ctx, child.Group); err != nil {
		return err
	}
	defer h.changing.Unlock(child.Group)
	if h.groups.Get(child.Group) != nil {
		return nil
	}
	if inherits, err := h.mayInherit(parent, child); !inherits || err != nil {
		return err
	}
	r, err := h.prepare(child.Group)
	if err != nil {
		return err
	}
	if h.o.Engine.Durable() {
		if err := h.directory.SyncGroups(); err != nil { // before the child can count as stored
			return err
		}
	}
	r.raft.Child = child
	if err := h.openEngine(r); err != nil {
		return err
	}
	buggify.Delay("node: between opening a child and adding it to the set")
	r.g.InheritLeases()
	h.register(r)
	h.notifier.rerouted.Mark(parent)
	h.notifier.rerouted.Mark(child.Group)
	h.o.Logger.Info("new group opened", "group", child.Group, "from", parent)
	if h.groups.Leads(parent) {
		h.workers.Go(func() { _ = r.g.Raft.LeadFirst(ctx) })
	}
	return nil
}

// checkChildren fails if a standalone node lacks the child of a split, unless OpenChild can still
// open it. Such a node has nobody to ask for the child's streams. The groups must have applied
// their logs.
func (h splitHost) checkChildren() error {
	for _, g := range h.groups.All() {
		parent, _ := h.SplitState(g.ID)
		for _, id := range parent.Children {
			pending := parent.Child != nil && parent.Child.Group == id && !h.slots.HasSplit(g.ID, id)
			if h.groups.Get(id) == nil && !pending {
				return fmt.Errorf("group %d was split from group %d, but %s is missing or has no snapshot: "+
					"put it back, or %s", id, g.ID, datadir.GroupPath(h.o.Dir, id), formats.Remedy)
			}
		}
	}
	return nil
}

// mayInherit is raftgroup.MayInherit for this node's logs. Unlike the map of slots, they cannot be
// out of date.
func (h splitHost) mayInherit(parent uint32, child *stream.Child) (bool, error) {
	logs := h.journal.logs
	if logs == nil {
		return true, nil
	}
	own := logs.Log(child.Group)
	return raftgroup.MayInherit(child, logs.Log(parent), own, own)
}

// awaitsParent reports whether OpenChild may still open this node's replica of a group. Until that
// is settled, the node must not open an empty one: it would count as a voter of the child, but
// refuse to vote until a leader has filled it. The failure of one other voter would then stop the
// child.
func (h splitHost) awaitsParent(id uint32) bool {
	m := h.slots.Shared()
	if int(id) >= m.Groups() {
		// The map is out of date, and does not tell which group is the parent.
		return true
	}
	if int(id) < h.id.Groups || h.slots.HasSplit(m.At(id).From, id) {
		return false
	}
	p, here := h.SplitState(m.At(id).From)
	switch {
	case !here:
		return false
	case !slices.Contains(p.Children, id): // the parent has not applied the split yet
		return true
	case p.Child == nil || p.Child.Group != id || !slices.Contains(p.Child.Voters, h.id.NodeID):
		return false
	}
	inherits, err := h.mayInherit(m.At(id).From, p.Child)
	return err != nil || inherits
}

// StoredByAll implements routing.Host. This node may have no replica of the child: both groups may
// have moved since.
func (h splitHost) StoredByAll(ctx context.Context, child uint32) bool {
	var voters []string
	if g := h.groups.Get(child); g != nil && g.Serves() {
		voters = g.Raft.Voters()
	} else if h.o.Cluster != nil {
		voters = h.groups.Nodes(child)
	}
	return len(voters) > 0 && !slices.ContainsFunc(voters, func(id string) bool {
		if id == h.id.NodeID {
			return mayVote(h.groups, child) != nil
		}
		return forward.Agree(ctx, h.o.Cluster.Calls, id, child) != nil
	})
}

// childElection is how long a shutdown waits for the first leaders of the children of splits.
const childElection = 2 * time.Second

// electChildren lets the children of splits in progress get their first leader, after the
// background work has stopped. Only a leader writes a group's root, and the parent's checkpoint
// waits for that.
func (h splitHost) electChildren(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, childElection)
	defer h.workers.Wait()
	defer cancel()
	for _, g := range h.groups.All() {
		if m := h.slots.Shared(); g.Leads() && int(g.ID) < m.Groups() && m.At(g.ID).Into != 0 {
			// This command is ordered after any split that the stopped splitter has proposed.
			_ = h.proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpSweep})
		}
		state := g.Engine.Replica().Child()
		if state == nil || !g.Leads() || h.OpenChild(ctx, g.ID, state) != nil {
			continue
		}
		if child := h.store.get(state.Group); child != nil && child.lastTerm.Load() == 0 {
			// Without this, the parent's final checkpoint fails and logs the failure.
			_ = child.g.Engine.Confirm(ctx)
		}
	}
}
