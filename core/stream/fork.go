package stream

import (
	"errors"
	"slices"
	"strings"

	"ursula/core/base/invariants"
)

// A fork and its source may live in different groups, so making one takes three
// commands. The fork's group is told first and remembers the whole intention:
//
//	create   (fork's group)    pending, invisible
//	retain   (source's group)  the source holds its bytes for the fork
//	activate (fork's group)    visible
//
// Each step may be repeated by anyone at any time, so a crash between two of
// them leaves work to finish, never a reference without an owner. When the
// source refuses, abandon takes the pending fork back. A fork that goes puts its
// reference into its group's outbox; release gives it back, settle clears the
// entry. A fork across buckets is activated by detach instead (forkcopy.go).

// retain gives a reference on the source to the fork that owns c.Ref. One that
// was granted before is confirmed whatever has happened to the source since:
// two drivers of the same fork must not come to different conclusions.
func (m *Machine) retain(c *Command) Result {
	s, ok := m.incarnation(c.Name, c.ID)
	if ok && slices.Contains(s.refs(), c.Ref) {
		invariants.Mark("stream: a fork asks again for a reference that it has")
		return Result{Info: s.described()}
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
	case c.First.Position < s.few().start.Position:
		return Result{Err: ErrTrimmed}
	}
	few := s.change()
	few.refs = append(few.refs, strings.Clone(c.Ref))
	return Result{Info: s.described()}
}

// release takes a reference back. The last one of a hidden stream removes it,
// which may in turn release the stream's own source.
func (m *Machine) release(c *Command) Result {
	s, ok := m.incarnation(c.Name, c.ID)
	if !ok {
		return Result{}
	}
	s = m.own(s)
	few := s.change()
	few.refs = slices.DeleteFunc(few.refs, func(ref string) bool { return ref == c.Ref })
	if s.deleted {
		invariants.Mark("stream: a fork releases a deleted source")
		m.retire(s)
	} else {
		m.discard(s)
	}
	return Result{}
}

// activate makes a pending fork visible.
func (m *Machine) activate(c *Command, events []Event) (Result, []Event) {
	s, ok := m.forkWith(c.Name, c.Ref)
	if !ok {
		return Result{Err: ErrNotFound}, events
	}
	if s.pending {
		s = m.own(s)
		s.pending = false
		s.touched = max(s.touched, c.Now)
		m.pending.Delete(s.name)
		events = append(events, bornEvent(s, nil))
	}
	return Result{Created: true, Next: s.at(s.tail), Closed: s.closed, Info: s.described()}, events
}

// abandon takes back a pending fork. Its reference goes through the outbox all
// the same: an earlier retain may have succeeded without our knowing.
func (m *Machine) abandon(c *Command) Result {
	s, ok := m.streams.Get(c.Name)
	if ok && s.pending && s.fork.Ref == c.Ref {
		m.remove(s)
	}
	return Result{}
}

// cancelFork answers the deletion of a pending fork. No client has seen the fork, so it is not found, and must then not
// appear later. Below level 3 it cannot be cancelled, and the client has to repeat the request.
func (m *Machine) cancelFork(c *Command) Result {
	if m.level < 3 || c.conditional() || c.hasIdentity() {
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

// DetachForks keeps the bytes of forks that Reconcile would drop because their source lacks what they
// inherit. Each such fork with bytes of its own becomes an ordinary stream that is trimmed at the
// first of them, and keeps its offsets. It returns those that clients can see.
//
// Call it before Reconcile, with the same groups.
func DetachForks(groups []*Machine, place func(Name) int) []Name {
	d := &detachment{reconciliation: reconciliation{groups: groups, place: place}}
	for _, m := range groups {
		m.adoptCopies()
	}
	for _, m := range groups {
		m.updateRetained((*state).isFork, func(s *state) { d.keep(s.name) })
	}
	return d.detached
}

type detachment struct {
	reconciliation
	detached []Name
}

// keep detaches a fork if it must, and reports whether Reconcile will keep the stream. Sources come
// first, because a detached one has less to inherit.
func (d *detachment) keep(name Name) bool {
	m := d.groups[d.place(name)]
	s, ok := m.streams.Get(name)
	if !ok {
		return false
	}
	if s.pending || s.fork == nil {
		return !s.pending
	}
	if source := d.source(s); source != nil && d.keep(source.name) && d.source(s) != nil {
		return true
	}
	if s.tail == s.base() {
		return false
	}
	m.detach(m.own(s))
	if !s.deleted {
		d.detached = append(d.detached, s.name)
	}
	return true
}

// detach trims what a fork inherits, and forgets its source.
func (m *Machine) detach(s *state) {
	own, r := s.begin(), s.change()
	s.fork, r.start, r.before = nil, own, 0
	if r.first.Position < own.Position {
		r.first = own
		r.forgetDates()
	}
	if r.snapshot != nil && r.snapshot.At < r.first.Position { // the bytes after it are gone
		m.dropSnapshot(s)
		r.snapshot = nil
	}
}
