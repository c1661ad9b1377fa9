package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/core/routing"
	"ursula/core/stream"
)

// Split has a group give half of its slots to a new one, or all of them, and returns the new group's number. The map that all
// nodes share has the plan from then on, and the node that leads the group carries it out, whichever that is. It may be
// repeated. The error wraps routing.ErrFull if the group cannot be split.
func (n *Node) Split(ctx context.Context, id uint32, all bool) (number uint32, err error) {
	err = n.changeSlots(ctx, func(m *routing.Map) (*routing.Map, error) {
		if int(id) >= m.Groups() {
			return nil, fmt.Errorf("%w: there is no group %d", routing.ErrFull, id)
		}
		if number = m.At(id).Into; number != 0 {
			return m, nil
		}
		next, reserved, err := m.Reserve(id, all)
		number = reserved
		return next, err
	})
	return number, unavailable(err)
}

// completeSplits carries out the splits that the map plans, opens the groups that come of them, and tells the old ones when
// these are on disk. Each step may be left to do after a restart, or to another leader.
func (n *Node) completeSplits(ctx context.Context) {
	for {
		var again <-chan time.Time
		soonest := listedAgain
		for id := range n.splits.Take() {
			done, err := n.completeSplit(ctx, id)
			if done || ctx.Err() != nil {
				continue
			}
			if !errors.Is(err, errNoRoot) {
				soonest = splitAgain
				if err != nil {
					n.options.Logger.Warn("cannot complete a split yet", "group", id, "error", err)
				}
			}
			n.splits.Add(id)
			again = time.After(soonest)
		}
		select {
		case <-ctx.Done():
			return
		case <-n.splits.Kicked():
		case <-again:
		}
	}
}

const (
	splitAgain  = 100 * time.Millisecond // between two looks at a split
	listedAgain = time.Second            // between two looks into the bucket
)

func (n *Node) completeSplit(ctx context.Context, id uint32) (done bool, err error) {
	g := n.replica(id)
	if g == nil {
		return true, nil
	}
	half, plan := g.engine.Replica().Half(), n.slots.planned(id)
	switch {
	case half == nil && plan.Into == 0:
		return true, nil
	case half != nil:
		if err := n.openHalf(ctx, g, half); err != nil {
			return false, err
		}
	}
	switch {
	case !g.leads.Load():
		return false, nil
	case half != nil:
		return n.concludeSplit(ctx, g, half)
	case g.hasGiven(plan.Into): // and the leader of that time could not say so
		return false, n.noteSplit(ctx, id, plan.Into)
	}
	return false, g.carryOut(ctx, &stream.Command{Op: stream.OpSplit, Group: plan.Into, All: plan.All, Voters: g.local.Voters()})
}

// noteSplit has the map say that a group has given slots to a new one.
func (n *Node) noteSplit(ctx context.Context, id, to uint32) error {
	return n.changeSlots(ctx, func(m *routing.Map) (*routing.Map, error) {
		if m.At(id).Into != to { // it is noted, and another split may be planned
			return m, nil
		}
		return m.Split(id), nil
	})
}

// openHalf opens this node's replica of a new group, if it is to have one.
func (n *Node) openHalf(ctx context.Context, from *nodeGroup, half *stream.Half) error {
	if !slices.Contains(half.Voters, n.id.NodeID) {
		return nil
	}
	n.groups.turns[half.Group].Lock()
	defer n.groups.turns[half.Group].Unlock()
	if n.replica(half.Group) != nil {
		return nil
	}
	g := n.newGroup(half.Group)
	var options raftgroup.Options
	if n.options.Engine.Durable() {
		if err := g.openLog(&options); err != nil {
			return err
		}
		if released, err := raftgroup.Released(g.log); released || err != nil {
			return err
		}
	}
	options.Half = half
	if err := g.open(options); err != nil {
		return err
	}
	g.leases.takeOver(g)
	g.attend()
	n.enter(g)
	n.forks.wake(g)
	n.newLeaders.Mark(from.id) // live readers look again
	n.newLeaders.Mark(half.Group)
	n.options.Logger.Info("new group opened", "group", half.Group, "from", from.id)
	if from.leads.Load() {
		n.workers.Go(func() { _ = g.local.LeadFirst(ctx) })
	}
	return nil
}

// concludeSplit has the old group forget the state of the new one, once all voters of that have it on disk and the bucket knows
// it. The map says when the former is true: the new group's replicas may move from then on, and other groups may split.
func (n *Node) concludeSplit(ctx context.Context, from *nodeGroup, half *stream.Half) (done bool, err error) {
	if !n.slots.hasNoted(from.id, half.Group) {
		if !n.storedByAll(ctx, half.Group) {
			return false, nil // it is on its way there
		}
		if err := n.noteSplit(ctx, from.id, half.Group); err != nil {
			return false, err
		}
	}
	if !n.hasRoot(ctx, half.Group) {
		return false, errNoRoot
	}
	if err := from.carryOut(ctx, &stream.Command{Op: stream.OpSplitDone, Group: half.Group}); err != nil {
		return false, err
	}
	n.options.Logger.Info("split is complete", "group", from.id, "new", half.Group)
	return false, nil // another one may be planned
}

// storedByAll reports whether all voters of a new group have its first state on disk. This node may have no replica of it: both
// groups may have moved since.
func (n *Node) storedByAll(ctx context.Context, group uint32) bool {
	var voters []string
	if g := n.replica(group); g != nil && g.serves() {
		voters = g.local.Voters()
	} else if n.options.Cluster != nil {
		voters = n.nodesOf(group)
	}
	for _, id := range voters {
		if id == n.id.NodeID && n.AgreeToVote(group) != nil || id != n.id.NodeID && forward.Agree(ctx, n.options.Cluster.Calls, id, group) != nil {
			return false
		}
	}
	return len(voters) > 0
}

var errNoRoot = errors.New("readers of the bucket do not know the new group yet")

// hasRoot reports whether the bucket describes a new group, if it describes any. Until then the old one is not split again: a
// restore may need its root for half of its slots, and could not make a group of three quarters.
func (n *Node) hasRoot(ctx context.Context, group uint32) bool {
	if n.roots == nil {
		return true
	}
	h, _, err := manifest.ReadHeartbeat(ctx, n.roots)
	return err == nil && h.Lists(group)
}

var errNotStored = errors.New("the state that the group began with is not on this node's disk yet")

// stored returns nil if this node can do without the group that this one was split from.
func (g *nodeGroup) stored() error {
	if !g.local.Stored() {
		return fmt.Errorf("group %d: %w", g.id, errNotStored)
	}
	return nil
}
