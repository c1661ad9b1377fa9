package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
)

// DropReplica closes and deletes this node's replica of a group. The group's leader must agree, and does so once the group
// works without this node. After an error the replica is as it was. It does nothing if there is no replica. It must not run
// while the node closes.
func (n *Node) DropReplica(ctx context.Context, id uint32) error {
	n.groups.turns[id].Lock()
	defer n.groups.turns[id].Unlock()
	g := n.replica(id)
	if g == nil {
		return nil
	}
	if err := g.release(ctx); err != nil {
		return fmt.Errorf("group %d: %w", id, err)
	}
	n.groups.set(id, nil)
	n.newLeaders.Mark(id)
	if err := g.discard(); err != nil {
		n.options.Logger.Warn("not all files of a dropped replica are deleted; the next start opens what is left, and drops it again", "group", id, "error", err)
	}
	return nil
}

var errLeads = errors.New("this node leads it")

// release asks the leader, and notes that it agrees. From here on this node does not agree to vote, unless release fails.
func (g *nodeGroup) release(ctx context.Context) error {
	if g.log == nil {
		return errVolatile
	}
	if g.leads.Load() {
		return errLeads
	}
	g.leaving.Store(true)
	at, err := g.node.elsewhere(g.id).remote.Release(ctx)
	if err == nil {
		err = g.local.Release(raftgroup.End{Term: at.Term, Index: at.Commit})
	}
	if err != nil {
		g.leaving.Store(false)
	}
	return err
}

// discard closes a released replica and deletes what it has, but for Raft's term and vote. A crash leaves an earlier
// state of the replica, which the next start opens, and which does not vote. Cold objects stay: they are the group's.
func (g *nodeGroup) discard() error {
	n := g.node
	n.flusher.Remove(g.id)
	closed := g.engine.Close()
	g.leases.stop()
	g.hot.release(n.budget)
	n.attendLog(g.id)
	err := errors.Join(closed, raftgroup.Clear(g.log))
	if err == nil {
		err = errors.Join(g.snapshots.Remove(), n.syncFolders())
	}
	n.compactJournal()
	return err
}

// ReleaseHere implements forward.Node.
func (n *Node) ReleaseHere(ctx context.Context, id uint32, node string) (p group.Position, err error) {
	g := n.replica(id)
	if g == nil || !g.leads.Load() {
		return p, errNotHere
	}
	at, err := g.local.MayRelease(ctx, node)
	if err == nil && slices.Contains(n.nodesOf(id), node) {
		err = fmt.Errorf("node %s is to have a replica of group %d", node, id)
	}
	return group.Position{Term: at.Term, Commit: at.Index}, err
}

// Promote makes a learner a voter of a group that this node leads, if the learner agrees.
func (n *Node) Promote(ctx context.Context, id uint32, node string) error {
	g := n.replica(id)
	if g == nil {
		return group.ErrNoLeader
	}
	return g.local.Promote(ctx, node, func(ctx context.Context) error {
		return forward.Agree(ctx, n.options.Cluster.Calls, node, id)
	})
}
