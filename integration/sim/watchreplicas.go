package sim

import (
	"slices"
	"time"

	"ursula/core/node/replica"
	"ursula/core/replication/raftgroup"
)

// agreeWithin is the time in which the clients expect a healthy majority to serve them.
const agreeWithin = 30 * time.Second

// watchedReplica is an open replica, and what the earlier polls have seen of it.
type watchedReplica struct {
	*replica.Group
	term    uint64
	checked uint64 // the commit index up to which its log was compared

	unstored []uint64  // the last log indexes seen while Raft's members differ from the log's
	since    time.Time // when Raft's members began to differ from the log's

	behind  []string  // the group's voters, if the replica has others
	waiting time.Time // when behind was set
}

func (r *watchedReplica) closed() bool {
	select {
	case <-r.Raft.Closed():
		return true
	default:
		return false
	}
}

// noteApplied brings a machine's list of replicas, and their groups' applied indexes, up to date.
func (w *watch) noteApplied(m *machine) {
	if m.open == nil {
		return
	}
	for _, g := range m.open() {
		if g.Raft != nil && g.Log != nil && !slices.ContainsFunc(m.replicas, func(r *watchedReplica) bool { return r.Group == g }) {
			m.replicas = append(m.replicas, &watchedReplica{Group: g})
		}
	}
	for _, r := range m.replicas {
		h := w.group(m, r.ID)
		h.applied = max(h.applied, r.Raft.Applied())
	}
	m.replicas = slices.DeleteFunc(m.replicas, (*watchedReplica).closed)
}

// isLeader reports whether a node leads some group.
func (w *watch) isLeader(s *Server) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.machine(s).replicas, func(r *watchedReplica) bool { return r.Raft.Term() != 0 })
}

// checkReplicas compares what a node's replicas have in memory with earlier polls, their logs and
// the other replicas.
func (w *watch) checkReplicas(m *machine, healthy bool) {
	w.noteApplied(m)
	for _, r := range m.replicas {
		w.checkReplica(m, r, r.Raft.View(), healthy)
		if term := r.Raft.Term(); term != 0 {
			w.leads(m, r.ID, term)
		}
	}
}

func (w *watch) checkReplica(m *machine, r *watchedReplica, v raftgroup.View, healthy bool) {
	if before := max(r.term, m.stored(r.ID).sent); v.Term < before {
		w.failf("the term of %s in group %d falls from %d to %d", m.server, r.ID, before, v.Term)
	}
	r.term = v.Term
	h := w.group(m, r.ID)
	if v.Agreed.To > h.agreed {
		h.agreed, h.voters = v.Agreed.To, v.Voters
		if h.first == "" && len(h.members) == 0 {
			// The group began with a snapshot, after a split or a restore.
			h.first = describeMembers(v.Voters, v.Learners)
		}
	}
	if v.Agreed.To > v.Agreed.From { // otherwise the log may be one that a snapshot has replaced
		w.checkCommitted(m, r, h, v.Agreed.To)
	}
	w.checkMembers(m, r, h, v)
	w.checkAgreement(m, r, h, v.Voters, healthy)
}

// checkCommitted checks that all replicas commit the same entry at an index. wroteEntry has
// compared those of one term.
func (w *watch) checkCommitted(m *machine, r *watchedReplica, h *groupHistory, commit uint64) {
	for r.checked < commit {
		first, _ := r.Log.FirstIndex() // it cannot fail
		index := max(r.checked+1, first)
		term, _, _ := r.Log.Outline(index)
		if index > commit || !r.holds(index) {
			return
		}
		if before, known := h.committed[index]; known && before != term {
			w.failf("%s commits a command of term %d at index %d of group %d, and another replica one of term %d (0: no command)", m.server, term, index, r.ID, before)
		} else if known {
			w.cluster.Count(watchedCommits, 1)
		}
		h.committed[index], r.checked = term, index
		own := m.stored(r.ID).configurations
		if i := slices.IndexFunc(own, func(c configuration) bool { return c.index == index }); i >= 0 {
			if before := h.members[index]; before != "" && before != own[i].members {
				w.failf("%s commits %s at index %d of group %d, and another replica %s", m.server, own[i].members, index, r.ID, before)
			}
			h.members[index] = own[i].members
		} else if h.members[index] == "" {
			delete(h.members, index)
		}
	}
}

func (r *watchedReplica) holds(index uint64) bool {
	first, _ := r.Log.FirstIndex() // neither can fail
	last, _ := r.Log.LastIndex()
	return first != 0 && first <= index && index <= last
}

// checkMembers checks that Raft counts the members of the stored log. They may differ between a
// failed write and its correction, which may be delayed for long, but the log must not grow
// meanwhile.
func (w *watch) checkMembers(m *machine, r *watchedReplica, h *groupHistory, v raftgroup.View) {
	stored, used := r.storedMembers(m.stored(r.ID), h), describeMembers(v.Voters, v.Learners)
	if stored == "" || stored == used {
		r.unstored = nil
		if stored != "" {
			w.cluster.Count(watchedMembers, 1)
		}
		return
	}
	if len(r.unstored) == 0 {
		r.since = time.Now()
	}
	if !slices.Contains(r.unstored, v.Last) {
		r.unstored = append(r.unstored, v.Last)
	}
	// Two polls may each meet another correction.
	if len(r.unstored) > 2 && time.Since(r.since) >= time.Second {
		w.failf("%s uses %s in group %d, but its log has %s", m.server, used, r.ID, stored)
	}
}

// storedMembers returns the newest configuration of a replica's log, or else the one that was
// committed before the log's first entry. It returns "" if the watch has missed that, or the log is
// empty.
func (r *watchedReplica) storedMembers(g *storedGroup, h *groupHistory) string {
	for _, c := range slices.Backward(g.configurations) {
		if r.holds(c.index) {
			return c.members
		}
	}
	first, _ := r.Log.FirstIndex() // it cannot fail
	if first == 0 {
		return ""
	}
	newest, members := uint64(0), h.first
	for index, m := range h.members {
		if newest < index && index < first {
			newest, members = index, m
		}
	}
	return members
}

// checkAgreement checks that a healthy voter learns the committed voters, and gets no others that
// stay uncommitted.
func (w *watch) checkAgreement(m *machine, r *watchedReplica, h *groupHistory, voters []string, healthy bool) {
	switch {
	case !healthy || !slices.Contains(h.voters, m.server.ID):
		r.behind = nil
	case slices.Equal(voters, h.voters):
		r.behind = nil
		w.cluster.Count(watchedHealthy, 1)
	case !slices.Equal(r.behind, h.voters):
		r.behind, r.waiting = h.voters, time.Now()
	case time.Since(r.waiting) > agreeWithin:
		w.failf("%s has had the voters %v in group %d for %v, although it is healthy and %v are committed", m.server, voters, r.ID, agreeWithin, h.voters)
	}
}
