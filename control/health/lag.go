package health

import (
	"time"

	"ursula/control/placement"
	"ursula/control/stores"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
)

// Checkpoints are overdue after three intervals, but not within a minute.
const (
	lagIntervals = 3
	minLagLimit  = time.Minute
)

// Replicas are a node's Raft replicas.
type Replicas interface {
	Replicas() []*raftgroup.Engine
	// Replica returns nil if the node has no replica of the group.
	Replica(group uint32) *raftgroup.Engine
}

// Leaders tells who leads a group.
type Leaders interface {
	Leads(group uint32) bool
	// Leader returns "" if no leader is known.
	Leader(group uint32) string
}

// storeLag measures how far the object store is behind the node's groups. Only a leader sees its
// checkpoints complete. Followers learn of them from its reports, and a new process from the
// healthFile.
type storeLag struct {
	replicas Replicas
	leaders  Leaders
	store    *stores.Manager
	limit    time.Duration
	status   func() placement.Status
}

// age returns the age of the oldest change that is not in the store. It covers the groups that this
// node leads, and those whose leader is unreachable: every other leader reports its own groups.
//
// Reports have whole seconds, and 0 must mean that the store is known to have everything. So a
// change of 200 ms ago counts as one second, and so does a lag that is unknown.
func (l *storeLag) age(now time.Time) (age time.Duration) {
	status := l.status()
	if l.store.Remaining() > 0 || l.hasUnmeasuredGroup(status) {
		age = time.Second
	}
	for _, e := range l.replicas.Replicas() {
		leader, _ := status.Member(l.leaders.Leader(e.Group()))
		reportedByLeader := leader.Reachable && !l.leaders.Leads(e.Group())
		if reportedByLeader {
			continue
		}
		if oldest := e.Replica().Stored().Oldest; oldest != 0 {
			age = max(age, now.Sub(time.UnixMilli(oldest)), time.Second)
		}
	}
	return age
}

// hasUnmeasuredGroup reports whether the lag of some group may be unknown to all members.
func (l *storeLag) hasUnmeasuredGroup(status placement.Status) bool {
	for _, g := range status.Groups {
		if !l.isMeasured(g, status) {
			return true
		}
	}
	return false
}

// isMeasured reports whether this node or the leader of g measures how far this node's store is
// behind g.
func (l *storeLag) isMeasured(g placement.GroupStatus, status placement.Status) bool {
	if l.leaders.Leads(g.ID) {
		return true
	}
	leader, _ := status.Member(g.Leader)
	if !leader.Reachable {
		return l.replicas.Replica(g.ID) != nil // age then uses this node's replica
	}
	return reportsLag(leader) && leader.Cold.Store == l.store.Location().URL
}

// reportsLag reports whether a member says what its groups have stored. One without checkpoints
// does not.
func reportsLag(member placement.MemberStatus) bool { return member.Health.LagLimit != 0 }

// followLeaders tells the followers on this node what their leaders have stored.
func (l *storeLag) followLeaders() {
	status := l.status()
	for _, g := range status.Groups {
		e := l.replicas.Replica(g.ID)
		leader, _ := status.Member(g.Leader)
		if e == nil || l.leaders.Leads(g.ID) || !leader.Reachable {
			continue
		}
		stored := group.StorePosition(g.Stored)
		if !reportsLag(leader) {
			stored = inferStored(e)
		}
		e.Replica().Backlog().Learn(stored)
	}
}

// inferStored returns the position in the store of a follower whose leader does not report it. Such
// a leader flushes all bytes with each checkpoint. So if the follower has no unflushed bytes, all
// entries that it has applied count as stored.
func inferStored(e *raftgroup.Engine) group.StorePosition {
	applied := e.Applied() // read first: a later entry may add unflushed bytes
	if !e.Replica().Flushed() {
		return group.StorePosition{}
	}
	return group.StorePosition{Index: applied}
}

// groups returns each replica's position in the object store.
func (l *storeLag) groups() map[uint32]group.StorePosition {
	all := make(map[uint32]group.StorePosition)
	for _, e := range l.replicas.Replicas() {
		all[e.Group()] = e.Replica().Stored()
	}
	return all
}

// resume restores the result of groups from an earlier process.
func (l *storeLag) resume(all map[uint32]group.StorePosition) {
	for id, stored := range all {
		if e := l.replicas.Replica(id); e != nil {
			e.Replica().Backlog().Learn(stored)
		}
	}
}
