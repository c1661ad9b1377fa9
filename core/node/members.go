package node

import (
	"context"

	"ursula/core/replication/raftgroup"
	"ursula/core/stream"
)

// Replicas returns this node's replicas of all groups, in the order of their numbers; none
// without replication.
func (n *Node) Replicas() (replicas []*raftgroup.Engine) {
	for _, g := range n.replicas() {
		if g.local != nil {
			replicas = append(replicas, g.local)
		}
	}
	return replicas
}

// Replica returns this node's replica of a group, nil if it has none.
func (n *Node) Replica(group uint32) *raftgroup.Engine {
	if g := n.replica(group); g != nil {
		return g.local
	}
	return nil
}

// term is the term in which this node leads a group, 0 if it does not.
func (n *Node) term(group uint32) uint64 {
	if g := n.replica(group); g != nil {
		return g.engine.Term()
	}
	return 0
}

// Has reports whether this node has a replica of a stream's group.
func (n *Node) Has(name stream.Name) bool { return n.at(n.groupNow(name)).remote == nil }

// HasAll reports whether this node has a replica of every group that has streams.
func (n *Node) HasAll() bool {
	m := n.slots.Load()
	for id := range uint32(m.Groups()) {
		if !m.At(id).Share.Empty() && n.at(id).remote != nil {
			return false
		}
	}
	return true
}

// KnownLeader names the node that leads a stream's group, as far as this one knows without asking.
func (n *Node) KnownLeader(name stream.Name) string {
	if g := n.at(n.groupNow(name)); g.remote != nil {
		return g.remote.Known()
	}
	return n.Leader(n.groupNow(name))
}

// Leads reports whether this node leads a group.
func (n *Node) Leads(group uint32) bool {
	g := n.replica(group)
	return g != nil && g.leads.Load()
}

// LeaderOfHome names the node that leads the group of a home, "" when nobody is
// known to, and whether that is this node.
func (n *Node) LeaderOfHome(home string) (id string, here bool) {
	id = n.Leader(n.homeNow(home))
	return id, id == n.id.NodeID
}

// Leader names the node that leads a group, "" when nobody is known to.
func (n *Node) Leader(group uint32) (id string) {
	g := n.at(group)
	switch {
	case g.remote != nil:
		id, _ = g.remote.Leader(context.Background())
	case g.local == nil || g.leads.Load():
		id = n.id.NodeID
	default:
		id, _ = g.local.Leader()
	}
	return id
}
