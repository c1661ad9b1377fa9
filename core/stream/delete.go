package stream

import "errors"

// delete removes a stream, or soft-deletes it if forks refer to it (PROTOCOL.md 5.4).
func (m *Machine) delete(c *Command, events []Event) (Result, []Event) {
	s, err := m.writable(c.Name, c.Now)
	if errors.Is(err, ErrIncompleteFork) {
		return m.cancelFork(c), events
	}
	if err == nil {
		err = s.checkIdentity(c)
	}
	if err != nil {
		return Result{Err: err}, events
	}
	if err := s.checkCondition(c); err != nil {
		return s.conditionFailed(c, err), events
	}
	m.retire(s)
	return Result{}, append(events, goneEvent(s))
}

// retire removes a stream if no fork reads it, and otherwise soft-deletes it.
func (m *Machine) retire(s *state) {
	switch {
	case s.refCount() == 0:
		m.remove(s)
	case !s.deleted:
		m.dropFold(s)
		m.dropSnapshot(s)
		s.editExtra().snapshot = nil
		if s.isLive() {
			m.countStream(s, -1)
		}
		m.local.uncountExpired(s)
		m.local.overheads.countStream(s, -1)
		s.deleted, s.expiredAt = true, 0
		m.local.overheads.countStream(s, 1)
		m.local.deadlines.unwatch(m, s)
		m.local.surplus.watch(s)
	}
}

// touch applies OpTouch: it records that a client has read the stream, which renews a sliding TTL.
func (m *Machine) touch(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}
	}
	m.use(s, c.Now)
	return Result{}
}
