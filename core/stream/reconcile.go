package stream

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
)

// Lost lists the streams that Reconcile had to remove.
type Lost struct {
	Forks []Name // forks whose source is missing, or lacks bytes that they inherit
}

// Reconcile makes groups consistent with each other after they were rebuilt from checkpoints of
// different times. It drops forks that were still being created (pending), and forks whose source
// is missing. It rebuilds the references of forks to their sources, and those of child groups to
// shared cold objects. The groups slice is indexed by group number, and groupOf returns the group
// of a stream.
//
// Reconcile also renews every sliding TTL, as if the stream had been used at time now. So the time
// during which the cluster was down does not count against the TTL.
//
// While Reconcile runs, a group with an Index keeps only about Index.Batch stream entries in
// memory.
//
// Afterwards, call Renew and check Err on each group, before the group accepts appends.
func Reconcile(groups []*Machine, groupOf func(Name) int, now int64) (lost Lost) {
	InParallel(groups, func(_ int, m *Machine) {
		m.dropPending()
		m.adoptCopies()
		m.forgetReferences()
	})
	lost.Forks = dropForks(groups, groupOf)
	rebuildReferences(groups, groupOf, now)
	InParallel(groups, func(_ int, m *Machine) { m.resumeAll(now) })
	rebuildShared(groups)
	InParallel(groups, func(_ int, m *Machine) {
		// Nothing is left to release: the references were rebuilt from the existing forks.
		tree(&m.outbox).Clear()
		m.settleTotals()
	})
	return lost
}

// InParallel calls do for each of the groups of a restore, on all cores. A call may change only its
// own machine, and may read the others only if no call changes anything.
func InParallel(groups []*Machine, do func(group int, m *Machine)) {
	var all sync.WaitGroup
	cores := make(chan struct{}, runtime.GOMAXPROCS(0))
	for g, m := range groups {
		cores <- struct{}{}
		all.Go(func() {
			do(g, m)
			<-cores
		})
	}
	all.Wait()
}

// SeverForks cuts a fork off from a source that may have other bytes at the inherited positions.
// DetachForks and Reconcile then treat the source as missing, so call it before them. That can
// happen only to a fork in another group than its source:
//   - The source has these bytes from a log entry that may have been replaced. unsureFrom is as for
//     Machine.Renew.
//   - Only one of the two groups has been through a restore, and the source was written again after
//     it.
//   - The source has lost these bytes in a suspect start, and was written again after it.
//
// It also removes the references of all sources, which only Reconcile rebuilds.
func SeverForks(groups []*Machine, groupOf func(Name) int, unsureFrom map[Name]uint64) {
	InParallel(groups, func(_ int, m *Machine) { m.forgetReferences() })
	if len(unsureFrom) == 0 && !onlySomeRestored(groups) && !slices.ContainsFunc(groups, (*Machine).wasRenewed) {
		return
	}

	// Severing a fork never makes it necessary to sever another. So a group in which this search
	// finds nothing needs no turn below, and that is nearly every group.
	affected := make([]bool, len(groups))
	InParallel(groups, func(g int, m *Machine) {
		r := newReconciliation(groups, groupOf)
		m.streams.eachRetained(func(s *state) bool {
			affected[g] = r.mustSever(m, s, unsureFrom)
			return !affected[g]
		})
	})

	r := newReconciliation(groups, groupOf)
	for g, m := range groups {
		if !affected[g] {
			continue
		}
		m.updateRetained(func(s *state) bool { return r.mustSever(m, s, unsureFrom) }, func(s *state) {
			s.fork = s.fork.clone()
			s.fork.SourceID = 0
			r.forget(s.name)
		})
	}
}

// mustSever reports whether s, a stream of m, is a fork that SeverForks must cut off.
func (r *reconciliation) mustSever(m *Machine, s *state, unsureFrom map[Name]uint64) bool {
	f := s.fork
	if f == nil || s.readExtra().first.Position >= f.At {
		return false
	}
	other := r.groups[r.groupOf(f.Source)]
	if other == m {
		return false
	}
	if from, unsure := unsureFrom[f.Source]; unsure && from < f.At {
		return true
	}
	if other.wasRenewed() {
		if source := r.source(s); source != nil && source.history.LostBefore(f.At, s.history) {
			return true
		}
	}
	// Offsets alone prove nothing: a recovery may have given the source new ones for the same
	// bytes.
	if !onlyOneRestored(m, other) {
		return false
	}
	source := r.source(s)
	return source != nil && source.history.incarnation(source.id, f.At) != s.at(f.At).Incarnation
}

// onlySomeRestored reports whether onlyOneRestored holds for any two groups.
func onlySomeRestored(groups []*Machine) bool {
	byIncarnation := func(a, b *Machine) int { return cmp.Compare(a.lastStream, b.lastStream) }
	return len(groups) > 0 && onlyOneRestored(slices.MinFunc(groups, byIncarnation), slices.MaxFunc(groups, byIncarnation))
}

// onlyOneRestored reports whether one group has skipped the incarnations that a restore skips, and
// the other has not.
func onlyOneRestored(a, b *Machine) bool {
	return max(a.lastStream, b.lastStream)-min(a.lastStream, b.lastStream) > incarnationGap/2*MaxGroups
}

// dropPending removes the forks that were still being created. No client has seen them.
func (m *Machine) dropPending() {
	m.updateAmong((*streamSet).scanCached, func(s *state) bool { return s.pending }, m.drop)
}

// dropForks removes each fork whose source is missing or lacks the inherited bytes, and the forks
// of those. It returns their names.
func dropForks(groups []*Machine, groupOf func(Name) int) (dropped []Name) {
	for {
		// The search reads all groups, so no group removes anything until it has ended.
		orphans := make([][]Name, len(groups))
		InParallel(groups, func(g int, m *Machine) { orphans[g] = newReconciliation(groups, groupOf).orphans(m) })
		InParallel(groups, func(g int, m *Machine) { m.dropNamed(orphans[g]) })

		found := slices.Concat(orphans...)
		dropped = append(dropped, found...)
		if len(found) == 0 || slices.ContainsFunc(groups, func(m *Machine) bool { return m.Err() != nil }) {
			return dropped
		}
	}
}

// orphans returns the forks of m that dropForks must remove, in the order of their names.
func (r *reconciliation) orphans(m *Machine) (names []Name) {
	m.streams.scanRetained(func(name Name, s *state) bool {
		if s.fork != nil && !r.survives(r.source(s)) {
			names = append(names, name)
		}
		return true
	})
	return names
}

func (m *Machine) dropNamed(names []Name) {
	for _, name := range names {
		if s, ok := m.streams.Get(name); ok {
			m.drop(m.mutable(s))
		}
		if m.spillBatch() != nil {
			return
		}
	}
}

// survives reports whether a source exists, and dropForks keeps it.
func (r *reconciliation) survives(o *outline) bool {
	if o != nil && !o.known {
		o.known, o.survives = true, true // ends a cycle in a damaged state
		o.survives = o.fork == nil || r.survives(r.sourceFrom(o.fork, o.first))
	}
	return o != nil && o.survives
}

func (s *state) isFork() bool { return s.fork != nil }

// drop removes a stream while Reconcile runs, and then empties m.outbox. Removing a fork queues its
// reference to its source there, for a later OpRelease. That reference need not be released here,
// because Reconcile rebuilds all references from the remaining forks.
func (m *Machine) drop(s *state) {
	m.remove(s)
	tree(&m.outbox).Clear()
}

// updateRetained is like Machine.update, but only for "retained" streams: those that are forks,
// have forks, are soft-deleted, or are recorded as expired.
func (m *Machine) updateRetained(selects func(*state) bool, change func(*state)) {
	m.updateAmong((*streamSet).scanRetained, selects, change)
}

// resumeAll renews every sliding TTL. It also frees the trimmed bytes that were kept for forks
// which the restored state lacks, because no OpRelease will do that.
func (m *Machine) resumeAll(now int64) {
	totals := m.totals()
	if now > 0 && totals.oldestUse < now { // see Rebuild.Resume
		m.updateAll(func(s *state) bool { return s.touched < now }, func(s *state) { s.touched = now })
	}
	if totals.discardable > 0 {
		m.update((*state).discardable, m.discard)
	}
}

// Tombstone marks a stream as deleted during a restore, and reports whether it did. It is for a
// stream that was deleted after the restored checkpoint was written. The restore learns of such
// deletions from manifest.Heartbeat, a status document in the object store.
//
// The stream's data stays, because forks may still read it. Reconcile later removes the stream if
// no fork reads it.
//
// The incarnation argument says which stream of this name was deleted. If the machine's stream has
// a higher incarnation, it was created after the deletion, and Tombstone leaves it alone.
func (m *Machine) Tombstone(name Name, incarnation uint64) bool {
	s, ok := m.streams.Get(name)
	if !ok || s.deleted || s.currentIncarnation() > incarnation {
		return false
	}
	s = m.mutable(s)
	m.dropFold(s)
	m.dropSnapshot(s)
	s.editExtra().snapshot = nil
	s.deleted, s.expiredAt = true, 0
	return true
}
