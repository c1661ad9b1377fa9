package cluster

import (
	"context"
	"fmt"

	"ursula/control/placement"
	"ursula/core/node"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
)

// replicas implements reconciler.Groups.
type replicas struct {
	node     *node.Node
	censuses *censuses // nil on a standalone node, which splits no group for its size
}

// View implements reconciler.Groups.
func (r replicas) View() []placement.Replica {
	engines := r.node.Host().Replicas()
	all := make([]placement.Replica, 0, len(engines))
	for _, e := range engines {
		v := e.View()
		var load placement.Load
		var stored group.StorePosition
		if v.Leads {
			load, stored = r.load(e), e.Replica().Stored()
		}
		all = append(all, placement.Replica{
			Group:     e.Group(),
			Leader:    v.Leader,
			Leads:     v.Leads,
			Term:      v.Term,
			Settled:   v.Settled,
			Voters:    v.Voters,
			Learners:  v.Learners,
			Last:      v.Last,
			Applied:   v.Applied,
			Load:      load,
			Stored:    placement.Stored(stored),
			Agreed:    placement.Span(v.Agreed),
			Successor: v.Successor,
		})
	}
	return all
}

func (r replicas) load(e *raftgroup.Engine) placement.Load {
	l := e.Replica().Load(r.node.Now())
	load := placement.Load{Bytes: l.Bytes, Streams: l.Streams, Appends: l.Appends, Unflushed: l.Unflushed}
	load.Busy = r.node.Host().Busy(e.Group())
	if r.censuses != nil {
		load.Verdict = r.censuses.verdict(e.Group(), l)
	}
	return load
}

// counted returns the replica of a group for its census, or nil.
func (r replicas) counted(id uint32) countedReplica {
	if e := r.node.Host().Replica(id); e != nil {
		return e.Replica()
	}
	return nil
}

// OpenReplica implements reconciler.Groups.
func (r replicas) OpenReplica(group uint32) error { return r.node.Host().Open(group) }

// DropReplica implements reconciler.Groups.
func (r replicas) DropReplica(ctx context.Context, group uint32) error {
	return r.node.Host().Drop(ctx, group)
}

// Slots implements reconciler.Groups.
func (r replicas) Slots() (s placement.Slots) {
	s.Of, s.Into = r.node.Splitter().Slots()
	return s
}

// Split implements reconciler.Groups.
func (r replicas) Split(ctx context.Context, group uint32, all bool) error {
	_, err := r.node.Splitter().Split(ctx, group, all)
	return err
}

// led returns the replica of a group that this node leads.
func (r replicas) led(id uint32) (*raftgroup.Engine, error) {
	e := r.node.Host().Replica(id)
	if e == nil {
		return nil, fmt.Errorf("this node has no replica of group %d", id)
	}
	if !e.Leads() {
		return nil, fmt.Errorf("group %d: %w here", id, group.ErrNoLeader)
	}
	return e, nil
}

// AddLearner implements placement.Mover.
func (r replicas) AddLearner(ctx context.Context, group uint32, id string) error {
	g, err := r.led(group)
	if err != nil {
		return err
	}
	return g.AddLearner(ctx, id)
}

// Promote implements placement.Mover.
func (r replicas) Promote(ctx context.Context, group uint32, id string) error {
	return r.node.Host().Promote(ctx, group, id)
}

// Remove implements placement.Mover.
func (r replicas) Remove(ctx context.Context, group uint32, id string) error {
	g, err := r.led(group)
	if err != nil {
		return err
	}
	return g.Remove(ctx, id)
}

// Transfer implements placement.Mover.
func (r replicas) Transfer(ctx context.Context, group uint32, id string) error {
	g, err := r.led(group)
	if err != nil {
		return err
	}
	return g.Transfer(ctx, id)
}
