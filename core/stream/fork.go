package stream

import (
	"errors"
	"strings"

	"ursula/core/base/feature"
	"ursula/core/base/invariants"
)

// A fork and its source may be in different groups, so creating a fork takes three commands. The
// first one records all the information that is needed to send the other two. Each line shows a
// command and its effect:
//
//	create   (fork's group)    the fork is pending, and invisible to clients
//	retain   (source's group)  the source records the fork's reference, and so keeps the inherited bytes
//	activate (fork's group)    the fork is visible
//
// Any node may repeat any step at any time. The fork is recorded before its source gets the
// reference, so a crash between two steps leaves unfinished work, but never a reference that no
// fork owns. If the source refuses, OpAbandon removes the pending fork. A fork of a stream in
// another bucket is activated by OpDetach instead (forkcopy.go).
//
// Removing a fork puts its reference into the outbox, its group's list of references to release.
// OpRelease then drops the reference in the source's group, and OpSettle clears the outbox entry.

// retain applies OpRetain: it records a fork's reference, c.Ref, in the source stream. If the
// source already has that reference, the command succeeds even if the source was deleted or trimmed
// since. This is needed because two nodes may complete the same fork, and both must get the same
// answer.
func (m *Machine) retain(c *Command) Result {
	s, ok := m.incarnation(c.Name, c.ID)
	if ok && m.hasRef(s, c.Ref) {
		invariants.Mark("stream: a fork asks again for a reference that it has")
		return Result{Info: s.infoPointer()}
	}
	s, err := m.writable(c.Name, c.Now)
	switch {
	case errors.Is(err, ErrGone):
		return Result{Err: ErrForkConflict}
	case err != nil:
		return Result{Err: err}
	case s.id != c.ID:
		return Result{Err: ErrNotFound}
	case c.Position > s.tail:
		return Result{Err: ErrBeyondTail}
	case c.First.Position < s.readExtra().start.Position:
		return Result{Err: ErrTrimmed}
	}
	m.addRef(s, c.Ref)
	return Result{Info: s.infoPointer()}
}

// release applies OpRelease: it drops a fork's reference. Dropping the last reference of a
// soft-deleted stream removes the stream. If that stream is itself a fork, its own reference is
// then released in the same way.
func (m *Machine) release(c *Command) Result {
	s, ok := m.incarnation(c.Name, c.ID)
	if !ok {
		return Result{}
	}
	s = m.mutable(s)
	m.removeRef(s, c.Ref)
	if s.deleted {
		invariants.Mark("stream: a fork releases a deleted source")
		m.retire(s)
	} else {
		m.discard(s)
	}
	return Result{}
}

// activate applies OpActivate, the last step in creating a fork: it makes the pending fork visible
// to clients. It also succeeds if the fork is already visible.
func (m *Machine) activate(c *Command, events []Event) (Result, []Event) {
	s, ok := m.forkWith(c.Name, c.Ref)
	if !ok {
		return Result{Err: ErrNotFound}, events
	}
	if s.pending {
		s = m.mutable(s)
		s.pending = false
		m.use(s, c.Now)
		tree(&m.pending).Delete(s.name)
		events = append(events, createdEvent(s, nil))
	}
	return Result{Created: true, Next: s.at(s.tail), Closed: s.closed, Info: s.infoPointer()}, events
}

// abandon applies OpAbandon: it removes a pending fork. The removal puts the fork's reference into
// the outbox, as for any other fork. That is needed because the source may have the reference: an
// earlier OpRetain may have succeeded although its answer was lost.
//
// Result.Info describes the removed fork. It is nil if the fork was no longer pending, and so may
// have become visible.
func (m *Machine) abandon(c *Command) Result {
	s, ok := m.streams.Get(c.Name)
	if !ok || !s.pending || s.fork.Ref != c.Ref {
		return Result{}
	}
	removed := s.infoPointer()
	m.remove(s)
	return Result{Info: removed}
}

// cancelFork handles an OpDelete of a pending fork. It removes the fork, so that the fork cannot
// become visible later. The result is ErrNotFound, because no client has seen the fork.
//
// In two cases the fork stays, the result is ErrPending, and the client must retry:
//   - The group is below feature version 3, so some replicas may not support the cancellation.
//   - The command has a condition or an identity. These are checked only against a visible stream.
func (m *Machine) cancelFork(c *Command) Result {
	if m.featureVersion < feature.Identity || c.conditional() || c.hasIdentity() {
		return Result{Err: ErrPending}
	}
	s, _ := m.streams.Get(c.Name)
	m.remove(s)
	return Result{Err: ErrNotFound}
}

func (f *Fork) clone() *Fork {
	if f == nil {
		return nil
	}
	c := *f
	c.Source = Name(strings.Clone(string(f.Source)))
	c.Ref = strings.Clone(f.Ref)
	return &c
}

// DetachForks runs during a restore. It rescues forks whose inherited bytes are missing from the
// restored state, and which Reconcile would therefore drop. If such a fork has bytes of its own, it
// becomes an ordinary stream that starts with those bytes, and their offsets stay valid.
// DetachForks returns the names of the rescued streams, except soft-deleted ones.
//
// Call it between SeverForks and Reconcile, with the same groups.
func DetachForks(groups []*Machine, groupOf func(Name) int) []Name {
	d := &detachment{reconciliation: newReconciliation(groups, groupOf)}
	InParallel(groups, func(_ int, m *Machine) { m.adoptCopies() })
	for _, m := range groups {
		m.updateRetained((*state).isFork, func(s *state) { d.rescue(s.name) })
	}
	return d.detached
}

type detachment struct {
	*reconciliation
	detached []Name
}

// rescueSource is rescue for the source of a fork. A second rescue would have the same result.
func (d *detachment) rescueSource(o *outline) bool {
	if !o.known {
		o.known, o.survives = true, d.rescue(o.name)
	}
	return o.survives
}

// rescue rescues the named stream if that is needed and possible, and reports whether the stream
// will survive Reconcile. A fork that has lost its inherited bytes needs rescuing, because
// Reconcile would drop it. If the fork has bytes of its own, rescue turns it into an ordinary
// stream. Otherwise rescue returns false.
//
// rescue recurses into a fork's source first, because the source may itself be a fork that needs
// rescuing. A rescued source no longer has the bytes that it had inherited, and the named fork may
// have inherited them in turn.
func (d *detachment) rescue(name Name) bool {
	m := d.groups[d.groupOf(name)]
	s, ok := m.streams.Get(name)
	if !ok {
		return false
	}
	if s.pending || s.fork == nil {
		return !s.pending
	}
	if source := d.source(s); source != nil && d.rescueSource(source) && d.source(s) != nil {
		return true
	}
	if s.tail == s.base() {
		return false
	}
	m.detach(m.mutable(s))
	d.forget(name)
	if !s.deleted {
		d.detached = append(d.detached, s.name)
	}
	return true
}

// detach turns a fork whose inherited bytes are lost into an ordinary stream. The stream then
// behaves as if the inherited bytes had been trimmed.
func (m *Machine) detach(s *state) {
	own, r := s.begin(), s.editExtra()
	s.fork, r.start, r.before = nil, own, 0
	if r.first.Position < own.Position {
		r.first = own
		r.forgetDates()
	}
	if r.snapshot != nil && r.snapshot.At < r.first.Position {
		// The snapshot is useless without the bytes that follow it.
		m.dropSnapshot(s)
		r.snapshot = nil
	}
	if r.fold != nil && r.fold.At < r.first.Position {
		// The fold is useless without the bytes that follow it.
		m.dropFold(s)
	}
}
