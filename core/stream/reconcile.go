package stream

import (
	"cmp"
	"maps"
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
	r := &reconciliation{groups: groups, groupOf: groupOf}
	for _, m := range groups {
		// No client has seen a pending fork.
		m.updateRetained(func(s *state) bool { return s.pending }, m.drop)
		m.adoptCopies()
		m.updateRetained(func(s *state) bool { return len(s.refs()) > 0 }, func(s *state) { s.editExtra().refs = nil })
	}
	for r.dropForks(&lost) && !slices.ContainsFunc(groups, func(m *Machine) bool { return m.Err() != nil }) {
	}
	r.addReferences()
	r.dropHidden()
	InParallel(groups, func(_ int, m *Machine) { m.resumeAll(now) })
	rebuildShared(groups)
	InParallel(groups, func(_ int, m *Machine) {
		// Nothing is left to release: the references were rebuilt from the existing forks.
		tree(&m.outbox).Clear()
		m.local.rebuild(m)
	})
	return lost
}

// InParallel calls do for each of the groups of a restore, on all cores. A call may use only its
// own machine.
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
func SeverForks(groups []*Machine, groupOf func(Name) int, unsureFrom map[Name]uint64) {
	r := &reconciliation{groups: groups, groupOf: groupOf}
	for _, m := range groups {
		m.updateRetained(func(s *state) bool {
			f := s.fork
			if f == nil || groups[groupOf(f.Source)] == m || s.readExtra().first.Position >= f.At {
				return false
			}
			if from, unsure := unsureFrom[f.Source]; unsure && from < f.At {
				return true
			}
			// Offsets alone prove nothing: a recovery may have given the source new ones for the
			// same bytes.
			source := r.source(s)
			return source != nil && source.at(f.At) != s.at(f.At) && onlyOneRestored(m, groups[groupOf(f.Source)])
		}, func(s *state) {
			s.fork = s.fork.clone()
			s.fork.SourceID = 0
		})
	}
}

// onlyOneRestored reports whether one group has skipped the incarnations that a restore skips, and
// the other has not.
func onlyOneRestored(a, b *Machine) bool {
	return max(a.lastStream, b.lastStream)-min(a.lastStream, b.lastStream) > incarnationGap/2*MaxGroups
}

type reconciliation struct {
	groups  []*Machine
	groupOf func(Name) int
}

// source returns a fork's source, or nil if the source is missing or lacks bytes that the fork
// inherits.
func (r *reconciliation) source(fork *state) *state {
	return r.sourceFrom(fork.fork, fork.readExtra().first.Position)
}

// sourceFrom is like source, but requires only the inherited bytes from position first on.
func (r *reconciliation) sourceFrom(f *Fork, first uint64) *state {
	s, ok := r.groups[r.groupOf(f.Source)].incarnation(f.Source, f.SourceID)
	if !ok || s.tail < f.At || s.readExtra().start.Position > first {
		return nil
	}
	// If the source is a trimmed fork, its own check does not cover the bytes that it only passes
	// on.
	if first < min(f.At, s.base(), s.readExtra().first.Position) && r.sourceFrom(s.fork, first) == nil {
		return nil
	}
	return s
}

// dropForks removes each fork whose source is missing or lacks the inherited bytes. It reports
// whether it removed any.
func (r *reconciliation) dropForks(lost *Lost) bool {
	before := len(lost.Forks)
	for _, m := range r.groups {
		m.updateRetained(func(s *state) bool { return s.fork != nil && r.source(s) == nil }, func(s *state) {
			lost.Forks = append(lost.Forks, s.name)
			m.drop(s)
		})
	}
	return len(lost.Forks) > before
}

// referenceBatch is how many fork references addReferences collects in memory before it adds them
// to the source streams.
const referenceBatch = 1 << 12

// addReferences records the reference of every fork in the fork's source.
func (r *reconciliation) addReferences() {
	batch, size := make(map[Name][]string), 0
	flush := func() {
		for _, name := range slices.Sorted(maps.Keys(batch)) {
			m := r.groups[r.groupOf(name)]
			if s, ok := m.streams.Get(name); ok {
				extra := m.mutable(s).editExtra()
				extra.refs = slices.Concat(extra.refs, batch[name])
				slices.Sort(extra.refs)
			}
			_ = m.spillBatch() // the caller checks Err
		}
		clear(batch)
	}
	for _, m := range r.groups {
		// Iterate over a frozen copy, because the flush function above changes m.
		frozen := m.Freeze()
		frozen.streams.eachRetained(func(s *state) bool {
			if s.isFork() {
				batch[s.fork.Source] = append(batch[s.fork.Source], s.fork.Ref)
				size++
				if size%referenceBatch == 0 {
					flush()
				}
			}
			return true
		})
		// Copy a read error from frozen to m. spillBatch may have replaced m's damaged index table,
		// hiding the error.
		m.streams.broken = cmp.Or(m.streams.broken, frozen.Err())
		frozen.Release()
	}
	flush()
}

// dropHidden removes the soft-deleted streams that no fork reads any more. A removed stream may
// itself be a fork, and may have been the last reader of a soft-deleted source. dropHidden then
// removes that source too, and so on along the chain.
func (r *reconciliation) dropHidden() {
	unread := func(s *state) bool { return s.deleted && len(s.refs()) == 0 }
	for _, m := range r.groups {
		m.updateRetained(unread, func(s *state) {
			for of := m; s != nil && unread(s); {
				of.drop(s)
				_ = of.spillBatch() // the caller checks Err
				of, s = r.release(s.fork)
			}
		})
	}
}

// release is called after a stream was removed. If that stream was a fork, f describes its source,
// and release deletes the fork's reference from the source. It returns the machine of the source's
// group, and the source.
//
// Both results are nil if f is nil, or if the source no longer exists. The latter is normal if the
// source was the fork's private copy of its inherited bytes, because that copy is removed together
// with the fork.
func (r *reconciliation) release(f *Fork) (*Machine, *state) {
	if f == nil {
		return nil, nil
	}
	m := r.groups[r.groupOf(f.Source)]
	_ = m.spillBatch() // the caller checks Err
	s, ok := m.incarnation(f.Source, f.SourceID)
	if !ok {
		return nil, nil
	}
	s = m.mutable(s)
	extra := s.editExtra()
	extra.refs = slices.DeleteFunc(extra.refs, func(ref string) bool { return ref == f.Ref })
	return m, s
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
	discardable := true
	if now > 0 { // otherwise there is nothing to renew, and so no reason to write a new index
		discardable = false
		m.updateAll(func(s *state) bool {
			discardable = discardable || s.discardable()
			return s.touched < now
		}, func(s *state) { s.touched = now })
	}
	if discardable {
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
