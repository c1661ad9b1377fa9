package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/heartbeat"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
)

// nodeGroup is one group as this node has it: a replica, or a way to the nodes that have one.
type nodeGroup struct {
	id     uint32
	node   *Node
	engine group.Engine      // answers wherever the group is led
	local  *raftgroup.Engine // this node's own; nil without replication
	remote *forward.Remote   // of a group that this node has no replica of; it has no engine then
	log    *raftlog.Log      // nil without a durable log, like snapshots
	load   *load             // of the group's shard

	snapshots *raftsnap.Store
	leads     atomic.Bool
	leaving   atomic.Bool  // the replica is dropped, if the leader agrees
	alone     atomic.Int64 // when no leader answered this node, in Unix nanoseconds; 0: never
	hot       hotBytes

	rechecks  atomic.Bool // a check of pending forks is planned
	renewals  renewals
	leases    leases
	seekHints seekHints

	traced  tracedWrites
	objects objectNumbers
	named   atomic.Uint64 // greatest object number that the cluster was told of

	ended  heartbeat.Endings
	urgent atomic.Bool // only another checkpoint lets the manifest's heartbeat tell of this group

	lastTerm atomic.Uint64 // the last one in which this process was elected; 0: none
}

var _ group.Observer = (*nodeGroup)(nil)

// Applied implements group.Observer.
func (g *nodeGroup) Applied(events []stream.Event, memory int64) {
	if memory != 0 {
		g.hot.add(g.node.budget, memory)
	}
	if g.namesMore() || memory < 0 {
		g.flushed() // a follower drops what lies in the cold store now
	}
	g.node.forks.applied(g)
	if len(events) == 0 {
		return
	}
	if slices.ContainsFunc(events, func(e stream.Event) bool { return e.Gone }) {
		g.ended.Applied(events, g.node.slots.Load().Groups())
		g.node.released(g)
		g.tellDeleted(events)
	}
	g.node.options.Publish(events)
	g.tell(events)
}

// tell brings the events to those who wait on other nodes, if this one leads.
func (g *nodeGroup) tell(events []stream.Event) {
	if c := g.node.options.Cluster; c != nil && g.leads.Load() && g.isOpen() {
		c.Tails(g.id, g.local.Term(), events)
	}
}

func (g *nodeGroup) tellDeleted(events []stream.Event) {
	if c := g.node.options.Cluster; c != nil && c.Deleted != nil && g.isOpen() {
		c.Deleted(events)
	}
}

func (g *nodeGroup) flushed() {
	if c := g.node.options.Cluster; c != nil {
		c.Flushed(coldobject.Prefix(g.id))
	}
}

// namesMore reports that the state has come to name an object. Memory does not tell:
// what a flush gives back may be taken again by the same entry.
func (g *nodeGroup) namesMore() bool {
	if g.node.options.Cluster == nil || !g.isOpen() { // until then there may be no engine to ask
		return false
	}
	var last uint64
	g.engine.Replica().View(func(m *stream.Machine) { last = m.LastObject() })
	return g.named.Swap(last) != last
}

// committed tells the followers, if this node leads. They apply an entry while this node does.
func (g *nodeGroup) committed() {
	if n := g.node.notices; n != nil && g.leads.Load() {
		n.Committed(g.id)
	}
}

// Restored implements group.Observer.
func (g *nodeGroup) Restored(memory int64) {
	g.hot.add(g.node.budget, memory)
	g.node.flusher.Kick()
	g.flushed()
	g.node.newLeaders.Mark(g.id)
	g.node.options.Restored()
}

// Led implements group.Observer. What the leader before has committed its followers may
// not have heard of, and this node has applied some of it before it led: it tells them, as
// it does of its own.
func (g *nodeGroup) Led(leads bool) {
	g.leads.Store(leads)
	if !leads {
		g.ended.Reset()
	} else if c := g.node.options.Cluster; c != nil && c.Elected != nil {
		c.Elected(g.id)
	}
	g.committed()
	g.node.flusher.Kick()
	g.node.forks.wake(g)
	g.node.expiry.wake()
	g.node.options.Led()
}

// propose proposes a command wherever the group is led. A Result is large: if find returned it, stacks would have to grow for
// each append, after each time that the collector has shrunk them.
func (n *Node) propose(ctx context.Context, id uint32, c *stream.Command) (r stream.Result, err error) {
	_, err = find(ctx, n, id, func(g *nodeGroup) (_ struct{}, err error) {
		if r, err = g.propose(ctx, c); err == nil && errors.Is(r.Err, stream.ErrMoved) {
			err = r.Err
		}
		return struct{}{}, err
	})
	return r, err
}

func (g *nodeGroup) propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	ctx, cancel := g.awaitElection(ctx)
	defer cancel()
	to := proposer(g.engine)
	if g.remote != nil {
		to = g.remote
		defer g.node.options.Changed(c.Name)
	}
	return g.proposeTo(ctx, to, c)
}

// proposer is what proposeTo needs of an engine.
type proposer interface {
	Propose(ctx context.Context, c *stream.Command) (stream.Result, error)
}

// proposeTo stamps a command and proposes it. The leader of another node stamps it
// anew.
func (g *nodeGroup) proposeTo(ctx context.Context, e proposer, c *stream.Command) (stream.Result, error) {
	if err := g.node.cold.Gate.Admit(ctx, c); err != nil {
		return stream.Result{}, err
	}
	size := int64(len(c.Data) + entryOverhead)
	g.load.bytes.Add(size)
	defer g.load.bytes.Add(-size)
	if err := g.upgrade(ctx, e, c); err != nil {
		return stream.Result{}, err
	}
	asked := c.Expiry
	if g.engine != nil { // else the leader does this
		if err := g.node.settings.catchUp(ctx, g, c); err != nil {
			return stream.Result{}, err
		}
		if refused, err := g.admit(ctx, c); refused != nil || err != nil {
			return stream.Result{Err: refused}, err
		}
	}
	g.node.stamp(c)
	defer g.node.stamped(c.Op)
	r, err := e.Propose(ctx, c)
	if err == nil && r.Err != nil {
		r.Err = g.node.nameLimit(c, r.Err)
		c.Expiry = asked // the command may be proposed again, when the bucket has other settings
	}
	if err == nil && r.Err == nil && len(c.Data) > 0 {
		g.noteTraced(ctx)
	}
	g.noteChange(c, &r, err)
	if c.Op == stream.OpReturn {
		g.node.flusher.Kick() // there may be garbage now
	}
	return r, err
}

// noteChange has readers of the bucket ask a node about a stream that a client has cut, or that got a snapshot after its end.
func (g *nodeGroup) noteChange(c *stream.Command, r *stream.Result, err error) {
	outdated := c.Op == stream.OpTrim && !c.All || c.Op == stream.OpPublish && r.Closed
	if outdated && err == nil && r.Err == nil {
		g.ended.Changed(c.Name, c.ID, g.node.slots.Load().Groups())
	}
}

// now is the group's time: the leader's, as far as this node knows it.
func (g *nodeGroup) now() int64 {
	if e, ok := g.engine.(interface{ Clock() int64 }); ok {
		return e.Clock()
	}
	return g.node.now()
}

// electionTimeout is how long a request waits for a group that has no leader.
const electionTimeout = 10 * time.Second

// awaitElection bounds the wait for an election. It costs nothing while this node leads.
// The engine of a clustered node bounds its own waits.
func (g *nodeGroup) awaitElection(ctx context.Context) (context.Context, context.CancelFunc) {
	if g.node.options.Cluster != nil || g.engine.Leads() {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, electionTimeout)
}
