package server

import (
	"context"
	"fmt"
	"time"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/control/placement/place"
	"ursula/control/placement/reconciler"
	"ursula/core/node"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
)

// The control plane's ports, over a node and its links.
var (
	_ reconciler.Members = memberlist.Replicated{}
	_ reconciler.Groups  = groupsPort{}
	_ reconciler.Peers   = reportsPort{}
)

// list is the member list that the cluster shares.
func (c *cluster) list() memberlist.Replicated {
	return memberlist.Replicated{
		Store: c.members, Members: c.node.ClusterMetadata(membership.RecordKey), Placements: c.node.ClusterMetadata(placement.RecordKey),
	}
}

// groupsPort are the node's replicas.
type groupsPort struct{ node *node.Node }

// View implements reconciler.Groups.
func (p groupsPort) View() (replicas []place.Replica) {
	for _, e := range p.node.Replicas() {
		v := e.View()
		var load group.Load
		var stored group.StorePosition
		if v.Leads {
			load, stored = e.Replica().Load(time.Now()), e.Replica().Stored()
		}
		replicas = append(replicas, place.Replica{
			Group: e.Group(), Leader: v.Leader, Leads: v.Leads, Term: v.Term, Settled: v.Settled,
			Voters: v.Voters, Learners: v.Learners, Last: v.Last, Applied: v.Applied, Load: place.Load(load), Stored: place.Stored(stored),
		})
	}
	return replicas
}

// OpenReplica implements reconciler.Groups.
func (p groupsPort) OpenReplica(group uint32) error { return p.node.OpenReplica(group) }

// DropReplica implements reconciler.Groups.
func (p groupsPort) DropReplica(ctx context.Context, group uint32) error {
	return p.node.DropReplica(ctx, group)
}

// Slots implements reconciler.Groups.
func (p groupsPort) Slots() (s place.Slots) {
	s.Of, s.Into = p.node.SlotsOf()
	return s
}

// Split implements reconciler.Groups.
func (p groupsPort) Split(ctx context.Context, group uint32, all bool) error {
	_, err := p.node.Split(ctx, group, all)
	return err
}

// led returns the replica of a group that this node leads.
func (p groupsPort) led(id uint32) (*raftgroup.Engine, error) {
	e := p.node.Replica(id)
	if e == nil {
		return nil, fmt.Errorf("this node has no replica of group %d", id)
	}
	if !e.Leads() {
		return nil, fmt.Errorf("group %d: %w here", id, group.ErrNoLeader)
	}
	return e, nil
}

// AddLearner implements place.Mover.
func (p groupsPort) AddLearner(ctx context.Context, group uint32, id string) error {
	g, err := p.led(group)
	if err != nil {
		return err
	}
	return g.AddLearner(ctx, id)
}

// Promote implements place.Mover.
func (p groupsPort) Promote(ctx context.Context, group uint32, id string) error {
	return p.node.Promote(ctx, group, id)
}

// Remove implements place.Mover.
func (p groupsPort) Remove(ctx context.Context, group uint32, id string) error {
	g, err := p.led(group)
	if err != nil {
		return err
	}
	return g.Remove(ctx, id)
}

// Transfer implements place.Mover.
func (p groupsPort) Transfer(ctx context.Context, group uint32, id string) error {
	g, err := p.led(group)
	if err != nil {
		return err
	}
	return g.Transfer(ctx, id)
}

// reportsPort asks members how they are.
type reportsPort struct{ calls rpc.Caller }

// Report implements reconciler.Peers.
func (p reportsPort) Report(ctx context.Context, id string) (place.Report, error) {
	answer, err := p.calls.Call(ctx, id, rpc.Report)
	if err != nil {
		return place.Report{}, err
	}
	return place.DecodeReport(answer)
}

// answerReport answers rpc.Report.
func (c *cluster) answerReport(context.Context, string, []byte) ([]byte, error) {
	k := c.reconciler.Load()
	if k == nil {
		return nil, rpc.ErrStarting
	}
	return k.Report().Encode()
}

// answerHello answers rpc.Hello.
func (c *cluster) answerHello(_ context.Context, _ string, hello []byte) ([]byte, error) {
	return c.bootstrap.Answer(hello)
}

// answerJoin answers rpc.Join.
func (c *cluster) answerJoin(ctx context.Context, _ string, hello []byte) ([]byte, error) {
	if c.reconciler.Load() == nil {
		return nil, rpc.ErrStarting
	}
	return c.bootstrap.AnswerJoin(ctx, hello, c.list().Update)
}
