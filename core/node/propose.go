package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"ursula/core/base/buggify"
	"ursula/core/base/feature"
	"ursula/core/base/invariants"
	"ursula/core/node/buckets"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/stream"
)

// proposer sends every command of this node to its group. It admits the command, fills in what the
// state machine cannot know, and reports the outcome to the objectStore.
type proposer struct {
	groups     *replica.Set
	journal    *journals
	store      *objectStore
	policy     *buckets.Policy
	references *fork.References
	now        func() int64
	limit      *streamLimit

	creating atomic.Int64 // creations in progress
	grace    atomic.Int64 // current retention of expired streams, in milliseconds
}

// Propose proposes a command wherever the group is led, and follows splits. The command's own
// refusal is in Result.Err.
//
// A Result is large. If Find returned it, each append would have to grow its stack again after the
// collector has shrunk it.
func (p *proposer) Propose(ctx context.Context, id uint32, c *stream.Command) (r stream.Result, err error) {
	var attempts forward.Attempts
	_, err = replica.Find(ctx, p.groups, id, func(g *replica.Group) (_ struct{}, err error) {
		ctx, cancel := g.LimitWait(ctx)
		defer cancel()
		r, err = p.proposeTo(ctx, g, p.engineOf(g), c)
		attempts.Note(err)
		if errors.Is(r.Err, stream.ErrMoved) {
			// If the command was resent, the new group detects a duplicate.
			err = r.Err
		}
		if g.Remote != nil && errors.Is(err, group.ErrUnknownOutcome) && c.Resendable() && ctx.Err() == nil && p.groups.At(g.ID) != g {
			// An election returns a lagging replica to use, so Find resends the command through
			// that.
			err = group.ErrShutdown
		}
		return struct{}{}, err
	})
	return r, attempts.Outcome(&r, err)
}

// Do is Propose for callers that need only to know whether the command was carried out.
func (p *proposer) Do(ctx context.Context, id uint32, c *stream.Command) error {
	r, err := p.Propose(ctx, id, c)
	return cmp.Or(err, r.Err)
}

// engine is a replica's engine, or the route to other nodes.
type engine interface {
	Propose(ctx context.Context, c *stream.Command) (stream.Result, error)
}

// engineOf returns the way to a group's leader. Each one ends in proposeAsLeader, on this node or
// another.
func (p *proposer) engineOf(g *replica.Group) engine {
	switch {
	case g.Remote != nil:
		return g.Remote
	case p.groups.Clustered():
		return g.Engine // it forwards, or proposes to an ownReplica
	}
	return ownEngine{p, g}
}

// ownEngine is the engine of a standalone node's group.
type ownEngine struct {
	proposer *proposer
	group    *replica.Group
}

// Propose implements engine.
func (e ownEngine) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	return e.proposer.proposeAsLeader(ctx, e.group, e.group.Engine, c)
}

// ownReplica is a member's replica, for the commands of this node and of others.
type ownReplica struct {
	*raftgroup.Engine
	proposer *proposer
	group    *replica.Group
}

// Propose implements forward.Local.
func (r ownReplica) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	return r.proposer.proposeAsLeader(ctx, r.group, r.Engine, c)
}

// proposeTo admits a command on this node, and passes it to e, which may make several attempts.
func (p *proposer) proposeTo(ctx context.Context, g *replica.Group, e engine, c *stream.Command) (stream.Result, error) {
	if err := p.admit(ctx, g, e, c, true); err != nil {
		return stream.Result{}, err
	}
	load, size := p.journal.load(g.ID), int64(len(c.Data)+entryOverhead)
	load.Add(size)
	defer load.Add(-size)
	r, err := e.Propose(ctx, c)
	p.afterProposal(ctx, g, c, &r, err)
	return r, err
}

// proposeAsLeader makes one attempt on e, the engine of the local replica. It waits for an election
// before it admits the command, because only a leader can. It changes a copy, so that the next
// attempt starts from what the client asked for. It admits a creation again if the stream that it
// was to match is gone.
func (p *proposer) proposeAsLeader(ctx context.Context, g *replica.Group, e group.Engine, asked *stream.Command) (stream.Result, error) {
	if !e.Leads() {
		if err := e.Confirm(ctx); err != nil {
			return stream.Result{}, err
		}
	}
	for {
		c := *asked
		if refused, err := p.admitAsLeader(ctx, g, &c, true); refused != nil || err != nil {
			return stream.Result{Err: refused}, err
		}
		onlyMatches := c.Confirm
		if r, err := p.submit(ctx, g.ID, e, &c); err != nil || !onlyMatches || !errors.Is(r.Err, stream.ErrTooManyStreams) {
			return r, err
		}
	}
}

// submit stamps an admitted command, and proposes it to the local replica.
func (p *proposer) submit(ctx context.Context, id uint32, e group.Engine, c *stream.Command) (stream.Result, error) {
	p.stamp(id, c)
	defer p.stamped(c.Op)
	buggify.Delay("node: between stamping a command and proposing it")
	if p.references.Orders(c.Op) {
		return p.references.Propose(ctx, e, c)
	}
	r, err := e.Propose(ctx, c)
	r.Err = p.explainLimit(id, c, r.Err)
	return r, err
}

// admit runs the checks of every node that a command passes, on goroutines and on event loops.
// Unless mayWait is set, a check that would block returns forward.ErrWaits instead, and e is not
// used.
func (p *proposer) admit(ctx context.Context, g *replica.Group, e engine, c *stream.Command, mayWait bool) error {
	if err := p.awaitAdmission(ctx, c, mayWait); err != nil {
		return err
	}
	return p.upgrade(ctx, g, e, c, mayWait)
}

// admitAsLeader runs the checks that precede each attempt on the local replica. The caller has seen
// that this node leads.
func (p *proposer) admitAsLeader(ctx context.Context, g *replica.Group, c *stream.Command, mayWait bool) (refused, err error) {
	if c.Op == stream.OpUpgrade {
		// An upgrade is part of the admission of a command, which Cold.Admission may be waiting
		// for.
		return nil, nil
	}
	// Admission may have closed during the election.
	if err := p.awaitAdmission(ctx, c, mayWait); err != nil {
		return nil, err
	}
	if !mayWait && p.references.Orders(c.Op) {
		return nil, forward.ErrWaits
	}
	if err := prefetch(g, c.Name, mayWait); err != nil {
		return nil, err
	}
	c.Confirm = false // the leader decides, whatever a forwarded command says
	if refused, err = p.policy.Admit(ctx, g, c, mayWait); c.Confirm && !mayWait {
		return nil, forward.ErrWaits
	}
	return refused, err
}

func (p *proposer) awaitAdmission(ctx context.Context, c *stream.Command, mayWait bool) error {
	if mayWait {
		return p.store.Admission.Admit(ctx, c)
	}
	if !p.store.Admission.IsOpen() {
		return forward.ErrWaits
	}
	return nil
}

// prefetch loads a stream's entry on the leader, so that the group does not wait for the disk. It
// reports only a stalled disk: after other errors the group repairs its index first.
func prefetch(g *replica.Group, name stream.Name, mayWait bool) error {
	switch {
	case !mayWait && g.Engine.Replica().NeedsFetch(name):
		return forward.ErrWaits
	case mayWait && errors.Is(g.Fetch(name), replica.ErrDiskStalled):
		return fmt.Errorf("%w: %w", group.ErrUnknownOutcome, replica.ErrDiskStalled)
	}
	return nil
}

// afterProposal reports the outcome of a proposal to the objectStore.
func (p *proposer) afterProposal(ctx context.Context, g *replica.Group, c *stream.Command, r *stream.Result, err error) {
	if err == nil && r.Err == nil && len(c.Data) > 0 {
		p.store.traceWrite(ctx, g)
	}
	if c.Op == stream.OpReturn {
		p.store.flusher.Kick() // there may be garbage now
	}
}

// stamp fills in the time, whether a limit on streams is reached, and the grace period. The caller
// calls stamped when it has the outcome.
func (p *proposer) stamp(id uint32, c *stream.Command) {
	c.Now = p.now()
	if c.Op.AddsStream() {
		more := p.creating.Add(1)
		streams, _ := countStreams(p.groups)
		// Creations in progress count, so that concurrent ones cannot exceed the limit together.
		// Those of other nodes count once they have arrived here.
		c.Confirm = c.Confirm || p.limit.exceededBy(streams+more) || p.store.checkpointUsage(id) >= 100
	}
	if c.Op == stream.OpExpire && !c.SkipGrace {
		c.Grace = p.grace.Load()
	}
}

func (p *proposer) stamped(op stream.Op) {
	if op.AddsStream() {
		creating := p.creating.Add(-1)
		invariants.Check(creating >= 0, "each creation in progress is counted once")
	}
}

// explainLimit adds the limit and its value to a refusal from the state machine, which knows
// neither. A refusal that another node has explained already stays as it is.
func (p *proposer) explainLimit(id uint32, c *stream.Command, refusal error) error {
	switch {
	case refusal == stream.ErrTooManyStreams && c.Confirm && p.store.checkpointUsage(id) >= 100:
		return fmt.Errorf("%w: %s", refusal, explainFullGroup(id, p.groups.Clustered()))
	case refusal == stream.ErrTooManyStreams && c.Confirm:
		return fmt.Errorf("%w: %s", refusal, p.limit.explain())
	case refusal == stream.ErrTooManyProducers:
		return fmt.Errorf("%w: --max-producers is %d, and all %[2]d have written within the last 10 minutes",
			refusal, cmp.Or(c.Limits.Producers, stream.DefaultMaxProducers))
	case refusal == stream.ErrTooManyTemporaryProducers:
		return fmt.Errorf("%w: the limit is %d, and all have written within the last 2 minutes; it follows --max-producers up to %d",
			refusal, c.Limits.TemporaryProducers(), stream.Limits{}.TemporaryProducers())
	}
	return refusal
}

// countStreams returns the number of streams in all replicas, and of expired ones in their grace
// period.
func countStreams(groups *replica.Set) (streams, expired int64) {
	for _, g := range groups.All() {
		s, e := g.Engine.Replica().Streams()
		streams, expired = streams+s, expired+e
	}
	return streams, expired
}

// upgrade raises the group to the highest feature version that all members support. It refuses a
// command that needs a higher one: the client may retry after the cluster's upgrade.
func (p *proposer) upgrade(ctx context.Context, g *replica.Group, e engine, c *stream.Command, mayWait bool) error {
	// A stream keeps some rules of its creation for good, such as whether it counts records.
	if c.Op == stream.OpCreate && g.Engine != nil && g.FeatureVersion() < feature.Newest {
		if err := p.groups.CheckMemberList(); err != nil {
			return err
		}
	}
	if !p.upgrades(g, c) {
		return nil
	}
	if !mayWait {
		return forward.ErrWaits
	}
	version := p.groups.FeatureVersion()
	if c.MinFeatureVersion() > version {
		return replica.NeedsUpgrade()
	}
	_, err := e.Propose(untraced{ctx}, &stream.Command{Op: stream.OpUpgrade, Now: g.Now(), FeatureVersion: version})
	return err
}

// upgrades reports whether upgrade would propose something, or refuse the command.
func (p *proposer) upgrades(g *replica.Group, c *stream.Command) bool {
	switch {
	case c.Op == stream.OpUpgrade, g.FeatureVersion() >= feature.Newest:
		return false
	case g.Engine == nil: // the leader upgrades the group
		return c.MinFeatureVersion() > 0 && c.MinFeatureVersion() > p.groups.FeatureVersion()
	}
	return c.MinFeatureVersion() > g.FeatureVersion() || p.groups.FeatureVersion() > g.FeatureVersion()
}

// untraced keeps the upgrade of a group out of the trace of the request that happens to come first.
type untraced struct{ context.Context }

// Value implements context.Context.
func (untraced) Value(any) any { return nil }
