package server

import (
	"time"

	"ursula/control/placement/place"
	"ursula/core/node"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Checkpoints are overdue after three intervals, but not within a minute.
const (
	lagIntervals  = 3
	leastLagLimit = time.Minute
)

// storeLag measures how far the object store is behind the node's groups. Only a leader sees its
// checkpoints complete. Followers learn of them from its reports, and a new process from the
// healthFile.
type storeLag struct {
	node   *node.Node
	limit  time.Duration
	status func() place.Status
}

func newStoreLag(n *node.Node, interval time.Duration, status func() place.Status) *storeLag {
	return &storeLag{node: n, limit: max(lagIntervals*interval, leastLagLimit), status: status}
}

// age is that of the oldest change that is not in the store, in the groups that no other node leads.
// It is reported in whole seconds, and is at least one, so that 0 means that the store has everything.
func (l *storeLag) age(now time.Time) (age time.Duration) {
	for _, e := range l.node.Replicas() {
		if !l.node.Leads(e.Group()) && l.node.Leader(e.Group()) != "" {
			continue
		}
		if oldest := e.Replica().Stored().Oldest; oldest != 0 {
			age = max(age, now.Sub(time.UnixMilli(oldest)), time.Second)
		}
	}
	return age
}

// followLeaders tells the followers on this node what their leaders have stored. A leader that
// does not report it, such as one of an earlier release, flushes all bytes with each checkpoint.
func (l *storeLag) followLeaders() {
	status := l.status()
	for _, g := range status.Groups {
		e := l.node.Replica(g.ID)
		leader, _ := status.Member(g.Leader)
		if e == nil || l.node.Leads(g.ID) || !leader.Reachable {
			continue
		}
		stored := group.StorePosition(g.Stored)
		if leader.Health.LagLimit == 0 {
			applied := e.Applied()
			stored = group.StorePosition{}
			e.Replica().View(func(m *stream.Machine) {
				if m.Unflushed() == 0 {
					stored.Index = applied
				}
			})
		}
		e.Replica().Backlog().Learn(stored)
	}
}

// groups returns what each replica knows.
func (l *storeLag) groups() map[uint32]group.StorePosition {
	all := make(map[uint32]group.StorePosition)
	for _, e := range l.node.Replicas() {
		all[e.Group()] = e.Replica().Stored()
	}
	return all
}

// resume takes over what groups returned in an earlier process.
func (l *storeLag) resume(all map[uint32]group.StorePosition) {
	for id, stored := range all {
		if e := l.node.Replica(id); e != nil {
			e.Replica().Backlog().Learn(stored)
		}
	}
}
