package node

import (
	"errors"

	"ursula/core/base/dirty"
	"ursula/core/replication/forward"
	"ursula/core/routing"
)

// OpenEdge returns a node without a replica of any group, and without a data directory: it keeps
// nothing that others need. The members that Options.Cluster.Replicas names answer for the groups,
// whose number is theirs. Of the cluster's other functions only Calls, Peers, Level, Metadata and Buckets are used. The node tells
// nobody of changes, but of those that go through it by Options.Changed.
func OpenEdge(o Options) (*Node, error) {
	o.Engine = Memory
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	n := &Node{
		options: o, id: Identity{NodeID: o.NodeID, Engine: Memory, Groups: o.Groups},
		loads: make([]load, o.Shards), groups: newGroupSet(),
	}
	if err := n.openObjectStore(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	n.expiry, n.forks, n.drives = newExpiry(n), newForkReconciler(n), newDrives()
	n.settings = newBucketSettings(n)
	n.newLeaders, n.splits = dirty.NewSet[uint32](), dirty.NewSet[uint32]()
	n.slots.set(routing.NewMap(uint32(o.Groups)))
	n.plans = forward.NewPlans(o.Cluster.Calls)
	return n, nil
}
