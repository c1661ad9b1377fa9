package node

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/routing"
	"ursula/core/stream"
)

// responder implements forward.Node: it answers the calls of other nodes from the local replicas.
type responder struct {
	groups   *replica.Set
	slots    *routing.Table
	proposer *proposer
	memory   *memory
	reader   *reader
	forks    *fork.Driver
	admitter *admitter
}

// Local implements forward.Node.
func (p *responder) Local(id uint32) forward.Local {
	if g := p.groups.Get(id); g != nil && g.Raft != nil {
		return g.Raft
	}
	return nil
}

// Clock implements forward.Node.
func (p *responder) Clock() int64 { return p.proposer.now() }

// ProposeHere implements forward.Node. The command counts against this node's memory and journal
// too.
func (p *responder) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	g := p.groups.Get(id)
	if g == nil || !g.Serves() {
		return stream.Result{}, replica.ErrNotHere
	}
	size, err := p.memory.await(ctx, id, c)
	if err != nil {
		return stream.Result{}, fmt.Errorf("%w: %w", group.ErrOverloaded, err)
	}
	defer p.memory.Release(size)
	r, err := p.proposer.proposeTo(ctx, g, ownReplica{g.Raft, p.proposer, g}, c)
	p.admitter.scheduleExpiry(&r, err)
	return r, err
}

// BeginHere implements forward.Node.
func (p *responder) BeginHere(id uint32, proposals []group.Proposal, reply group.Reply) error {
	g := p.groups.Get(id)
	if g == nil || !g.Engine.Leads() {
		return group.ErrNoLeader
	}
	return p.admitter.begin(g, proposals, reply, nil)
}

// DriveHere implements forward.Node.
func (p *responder) DriveHere(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	if !p.groups.Leads(p.groups.CurrentGroup(name)) {
		return stream.Result{}, group.ErrNoLeader
	}
	return p.forks.Drive(ctx, name, f)
}

// PlanHere implements forward.Node.
func (p *responder) PlanHere(ctx context.Context, id uint32, q *forward.Query) (stream.Plan, error) {
	g := p.groups.Get(id)
	if g == nil || !g.Serves() || g.Lags() {
		return stream.Plan{}, replica.Unavailable(replica.ErrNotHere)
	}
	plan, err := p.reader.planFor(ctx, g, q)
	return plan, replica.Unavailable(err)
}

// ListHere implements forward.Node.
func (p *responder) ListHere(ctx context.Context, l *forward.List) (forward.Listed, error) {
	g := p.groups.Get(l.Group)
	if g == nil || !g.Serves() || g.Lags() {
		return forward.Listed{}, replica.ErrNotHere
	}
	return g.List(ctx, *l)
}

// ReleaseHere implements forward.Node.
func (p *responder) ReleaseHere(ctx context.Context, id uint32, node string) (group.Position, error) {
	g := p.groups.Get(id)
	if g == nil || !g.Leads() {
		return group.Position{}, replica.ErrNotHere
	}
	at, err := g.Raft.MayRelease(ctx, node)
	if err == nil && slices.Contains(p.groups.Nodes(id), node) {
		err = fmt.Errorf("node %s is to have a replica of group %d", node, id)
	}
	return group.Position{Term: at.Term, Commit: at.Index}, err
}

// AgreeToVote implements forward.Node. The leader asks before it promotes this node.
func (p *responder) AgreeToVote(id uint32) error { return mayVote(p.groups, id) }

// PreparedToSplit implements forward.Node.
func (p *responder) PreparedToSplit(id uint32) (err error) {
	g := p.groups.Get(id)
	if g == nil {
		return nil
	}
	plan := p.slots.Planned(id)
	g.View(func(m *stream.Machine) {
		planned := plan.Into != 0 // the plan may still be on its way
		switch {
		case m.HasTables() && (!planned || !m.Prepared(plan.Into, plan.All)):
			err = fmt.Errorf("the node has not counted the streams of group %d yet", id)
		case hasManyIdleEntries(m) && (!planned || g.SpilledFor.Load() != plan.Into):
			err = fmt.Errorf("the node has not spilled the idle streams of group %d yet", id)
		}
	})
	return err
}

// mayVote returns nil if the node has a replica that is ready to vote, keeps it, and can do without
// its parent.
func mayVote(groups *replica.Set, id uint32) error {
	g := groups.Get(id)
	if g == nil || g.Leaving.Load() {
		return fmt.Errorf("the node has no replica of group %d, or drops it", id)
	}
	return g.Raft.Ready()
}
