package node

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/base/rpc"

	"ursula/core/cold/manifest"
	"ursula/core/node/buckets/remote"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Cluster connects a node to the other members.
type Cluster struct {
	// Transport carries a group's Raft messages.
	Transport func(group uint32) raftgroup.Transport
	// Calls carries what is forwarded.
	Calls rpc.Caller
	// Peers names the other members of the moment.
	Peers func() []string
	// Replicas names the members that are to have a replica of a group, as far as this node
	// knows.
	Replicas func(group uint32) []string
	// Founders names the first voters of a group. It is asked at the first start only, and names
	// none on a node that joins a cluster.
	Founders func(group uint32) []string
	// Level returns the highest stream.Level that all members know. Nil means that of this build. It must not block.
	Level func() uint64
	// Configurable reports whether all members know settings of buckets, and stream.OpDate. Nil means yes. It must not block.
	Configurable func() bool
	// Check judges where the logs of a directory that has served before end, by group,
	// before they are opened. An error keeps the node from opening. Optional.
	Check func(ctx context.Context, ends []LogEnd) error
	// Silent is told of a leader that a group has not heard for as long as its timers
	// allow. It must not block. Optional.
	Silent func(leader string)
	// Elected is told of a group that this node has begun to lead. It must not block. Optional.
	Elected func(group uint32)
	// Tails takes the events of groups that this node leads, for those who wait
	// on other nodes. It must not block.
	Tails func(group uint32, term uint64, events []stream.Event)
	// Statuses asks another member for its Statuses.
	Statuses func(ctx context.Context, member string) (map[uint32]manifest.GroupStatus, error)
	// Count asks another member for its Count. Optional: the limits of buckets hold for the groups that this node leads then.
	Count func(ctx context.Context, member string, totals map[string]namespace.Used) (namespace.Count, error)
	// Metadata asks another node for its NextMetadata.
	Metadata func(ctx context.Context, node, key string, version uint64) (value []byte, now uint64, err error)
	// Buckets has another node carry out operations on buckets. Only edges have it: they may not change metadata.
	Buckets remote.Buckets
	// Deleted takes the events of this node's replicas, of groups that it leads or follows, of
	// which some end a stream. It must not block. Optional.
	Deleted func(events []stream.Event)
	// Flushed is told that a replica may need objects which this node lacks,
	// under a prefix. It must not block.
	Flushed func(prefix string)
}

// LogEnd is the newest term that a directory knows of a group, and the index of the last
// entry that it has, or had.
type LogEnd = raftgroup.End

var _ forward.Node = (*Node)(nil)

// others names the other nodes that are to have a replica of a group.
func (n *Node) others(group uint32) []string {
	return slices.DeleteFunc(slices.Clone(n.nodesOf(group)), func(id string) bool { return id == n.id.NodeID })
}

// Local implements forward.Node.
func (n *Node) Local(id uint32) forward.Local {
	if g := n.replica(id); g != nil && g.local != nil {
		return g.local
	}
	return nil
}

// ProposeHere implements forward.Node: what another node received is charged to
// this one's memory and journal as well.
func (n *Node) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	g, size := n.replica(id), int64(len(c.Data))
	if g == nil || !g.serves() {
		return stream.Result{}, errNotHere
	}
	if err := n.reserveHot(size); err != nil {
		return stream.Result{}, fmt.Errorf("%w: %w", group.ErrOverloaded, err)
	}
	defer n.arriving.Add(-size)
	r, err := g.proposeTo(ctx, g.local, c)
	n.proposed(c, r, err)
	return r, err
}

// proposed follows what another node had done here: the leader expires all streams of its groups, and deletes what was
// returned to them.
func (n *Node) proposed(c *stream.Command, r stream.Result, err error) {
	if c.Op == stream.OpReturn {
		n.flusher.Kick()
	}
	if err == nil && r.Info != nil {
		n.expiry.expect(r.Info.Expiry, c.Now)
	}
}

// DriveHere implements forward.Node.
func (n *Node) DriveHere(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	if !n.at(n.groupNow(name)).leads.Load() {
		return stream.Result{}, group.ErrNoLeader
	}
	return n.driveFork(ctx, name, f)
}

// Clock implements forward.Node.
func (n *Node) Clock() int64 { return n.now() }

// joinCluster completes a group's options for a member of a cluster.
func (g *nodeGroup) joinCluster(o *raftgroup.Options) {
	c := g.node.options.Cluster
	if c == nil {
		return
	}
	o.Timers = g.node.timers
	o.Transport = c.Transport(g.id)
	o.TrailingLogs = trailingLogs
	o.Silent = c.Silent
	o.Verify = func(ctx context.Context, term uint64, others []string, need int) error {
		return g.node.readIndex.Verify(ctx, g.id, term, others, need)
	}
}

// trailingLogs lets a follower that missed a snapshot by a moment go on from the
// log. Each may be an entry of some megabytes, so they are few.
const trailingLogs = 128
