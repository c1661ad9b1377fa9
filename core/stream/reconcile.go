package stream

import (
	"cmp"
	"slices"
)

// Lost is what Reconcile had to remove.
type Lost struct {
	Forks []Name // whose source was not there, or not as far as they need it
}

// Reconcile makes the groups of a store fit together after they were rebuilt from cuts of
// different moments: forks and their sources agree again, and what was under way is dropped.
// place says which of groups a stream is in; groups are by number. They lend each other the objects that several need.
//
// Every stream gets a whole TTL. Call Renew before the groups take appends, and check their Err. Forks and their sources
// are all in memory meanwhile.
func Reconcile(groups []*Machine, place func(Name) int, now int64) (lost Lost) {
	r := &reconciliation{groups: groups, place: place}
	for _, m := range groups {
		m.dropPending()
		m.adoptCopies()
	}
	for r.dropForks(&lost) || r.dropHidden() {
	}
	lendAgain(groups)
	for _, m := range groups {
		m.touchAll(now)
		m.outbox.Clear() // references are those of the forks that are there
		m.local.rebuild(m)
	}
	return lost
}

type reconciliation struct {
	groups []*Machine
	place  func(Name) int
}

// source returns the stream that a fork reads, if it has all that the fork needs.
func (r *reconciliation) source(fork *state) *state {
	f := fork.fork
	s, ok := r.groups[r.place(f.Source)].incarnation(f.Source, f.SourceID)
	if ok && s.tail >= f.At && s.few().start.Position <= fork.few().first.Position {
		return s
	}
	return nil
}

// dropForks removes the forks whose source is not there, and reports whether there were any.
// It gives each source the references of the others.
func (r *reconciliation) dropForks(lost *Lost) (dropped bool) {
	refs := make(map[Name][]string)
	for _, m := range r.groups {
		for _, s := range m.forks() {
			if source := r.source(s); source != nil {
				refs[source.name] = append(refs[source.name], s.fork.Ref)
				continue
			}
			lost.Forks = append(lost.Forks, s.name)
			m.remove(s)
			dropped = true
		}
	}
	for _, m := range r.groups {
		for _, s := range m.selected(func(s *state) bool { return len(s.refs()) > 0 && refs[s.name] == nil }) {
			m.own(s).change().refs = nil
		}
	}
	for name, tokens := range refs {
		m := r.groups[r.place(name)]
		if s, ok := m.streams.Get(name); ok {
			slices.Sort(tokens)
			m.own(s).change().refs = tokens
		}
	}
	return dropped
}

// dropHidden removes deleted streams that no fork reads any more.
func (r *reconciliation) dropHidden() (dropped bool) {
	for _, m := range r.groups {
		for _, s := range m.selected(func(s *state) bool { return s.deleted && len(s.refs()) == 0 }) {
			if _, kept := m.streams.Get(s.name); kept { // an incomplete copy goes with its fork
				m.remove(s)
			}
			dropped = true
		}
	}
	return dropped
}

func (m *Machine) forks() []*state {
	return m.selected(func(s *state) bool { return s.fork != nil })
}

// selected returns some of the streams that are forks, have forks, or are hidden from clients, in the order of names.
func (m *Machine) selected(which func(*state) bool) (found []*state) {
	m.streams.eachRetained(func(s *state) bool {
		if which(s) {
			found = append(found, s)
		}
		return true
	})
	slices.SortFunc(found, func(a, b *state) int { return cmp.Compare(a.name, b.name) })
	return found
}

// dropPending removes forks that no client was told of.
func (m *Machine) dropPending() {
	for _, s := range m.selected(func(s *state) bool { return s.pending }) {
		m.remove(s)
	}
}

func (m *Machine) touchAll(now int64) {
	m.update(func(s *state) bool { return s.touched < now }, func(s *state) { s.touched = now })
}

// Tombstone deletes a stream of a rebuilt state, unless it is newer than the given incarnation, and
// reports whether it did. Reconcile then removes the stream if no fork reads it.
func (m *Machine) Tombstone(name Name, incarnation uint64) bool {
	s, ok := m.streams.Get(name)
	if !ok || s.deleted || s.present() > incarnation {
		return false
	}
	s = m.own(s)
	m.dropSnapshot(s)
	s.change().snapshot = nil
	s.deleted, s.lapsed = true, 0
	return true
}
