package node

import (
	"context"
	"slices"

	"ursula/core/base/dirty"
	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/node/buckets"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// notifier passes the events of all replicas on to the parts of the node and to its caller. No
// method but run blocks.
type notifier struct {
	o       *Options
	groups  *replica.Set
	flusher *cold.Flusher
	forks   *fork.Driver
	expiry  *expiry
	folder  *buckets.Folder
	saver   *bucketSaver
	notices *forward.Notices // nil on a standalone node

	// rerouted are the groups whose live readers must read again, because the leader, the state or
	// the slots have changed.
	rerouted *dirty.Set[uint32]
}

// run reports rerouted groups to Options.Rerouted until ctx ends. Groups that change together share
// one call.
func (n *notifier) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.rerouted.Kicked():
		}
		groups := n.rerouted.Take()
		n.o.Rerouted(func(name stream.Name) bool {
			_, changed := groups[n.groups.GroupOf(name)]
			return changed
		})
	}
}

// observer implements group.Observer for one replica.
type observer struct {
	*notifier
	g    *replica.Group
	cold *coldGroup
}

// Applied implements group.Observer.
func (o *observer) Applied(events []stream.Event, memory int64) {
	if memory != 0 {
		o.cold.charge(memory)
	}
	if o.hasNewObject() || memory < 0 { // a follower drops the bytes that are in cold objects now
		o.flushed()
	}
	o.forks.Applied(o.g)
	o.saver.applied(o.g.ID)
	if slices.ContainsFunc(events, func(e stream.Event) bool { return e.Gone || e.Outdated }) {
		o.cold.ended.Applied(events, o.groups.Map().Groups())
		events = without(events, func(e stream.Event) bool { return e.Outdated })
		if slices.ContainsFunc(events, func(e stream.Event) bool { return e.Gone }) {
			o.forks.Removed(o.g.ID)
		}
	}
	if len(events) == 0 {
		return
	}
	if !o.o.Engine.Durable() { // otherwise the journal reports appends to the pacer
		var bytes uint64
		for i := range events {
			bytes += events[i].To - events[i].From
		}
		o.o.Pacer.Appended(int(bytes))
	}
	o.o.Publish(events)
	o.folder.Applied(o.g, events)
	if c := o.o.Cluster; c != nil && o.g.Leads() && o.g.IsOpen() {
		c.Tails(o.g.ID, o.g.Raft.Term(), forReaders(events))
	}
}

// forReaders returns the events that concern live readers.
func forReaders(events []stream.Event) []stream.Event {
	return without(events, func(e stream.Event) bool { return e.Attributes })
}

// without is slices.DeleteFunc for a slice that must not change.
func without(events []stream.Event, other func(stream.Event) bool) []stream.Event {
	if slices.ContainsFunc(events, other) {
		return slices.DeleteFunc(slices.Clone(events), other)
	}
	return events
}

// hasNewObject reports whether a member's state refers to a new cold object. The change in memory
// does not show that, because the same entry may reuse what a flush frees.
func (o *observer) hasNewObject() bool {
	if o.o.Cluster == nil || !o.g.IsOpen() { // until then there may be no engine
		return false
	}
	var last uint64
	o.g.View(func(m *stream.Machine) { last = m.LastObject() })
	return o.cold.announced.Swap(last) != last
}

func (o *observer) flushed() {
	if c := o.o.Cluster; c != nil {
		c.Flushed(coldobject.Prefix(o.g.ID))
	}
}

// committed notifies the followers of a new commit index, so that they apply an entry while the
// leader does.
func (o *observer) committed() {
	if o.notices != nil && o.g.Leads() {
		o.notices.Committed(o.g.ID)
	}
}

// Restored implements group.Observer.
func (o *observer) Restored(memory int64) {
	o.cold.charge(memory)
	o.cold.ended.Reset() // a leader that has repaired its index may have missed deletions
	o.flusher.Kick()
	o.flushed()
	o.rerouted.Mark(o.g.ID)
	o.o.Restored()
}

// Led implements group.Observer.
func (o *observer) Led(leads bool) {
	o.g.SetLeads(leads)
	if !leads {
		o.cold.ended.Reset()
	}
	o.committed() // the followers may not have heard of all that the previous leader committed
	o.flusher.Kick()
	o.forks.Wake(o.g.ID)
	o.expiry.wake()
	o.o.Led()
}
