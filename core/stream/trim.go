package stream

import "slices"

// trim carries out OpTrim: clients can no longer read what lies before an offset. The newest
// snapshot stands for it. With c.Automatic, which is for the settings of a bucket, streams without a
// snapshot are cut, too, and others at most up to theirs.
func (m *Machine) trim(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}
	}
	to, few := Mark{Position: c.Position}, s.few()
	if c.Before != nil {
		to.Records = *c.Before
	}
	if covered := few.snapshot; c.Automatic && covered != nil && covered.At < to.Position {
		to = Mark{covered.At, covered.Records}
	}
	switch at := to.Position; {
	case s.id != c.ID:
		err = ErrForeignOffset
	case s.counted && c.Before == nil:
		err = errIncomplete
	case at > s.tail:
		err = ErrBeyondTail
	case !c.Automatic && (few.snapshot == nil || at > few.snapshot.At):
		err = ErrNoSnapshot
	case !c.Automatic && at < few.first.Position:
		err = ErrRetention
	case at > few.first.Position:
		s.change().first = to
		s.rare.forgetDates()
		m.discard(s)
	}
	if err == nil {
		m.trimDigest(s)
	}
	return Result{Err: err, Next: s.at(s.few().first.Position), Closed: s.closed}
}

// discard frees the bytes that clients can no longer read, unless forks do.
func (m *Machine) discard(s *state) {
	if few := s.few(); len(few.refs) > 0 || few.start == few.first {
		return
	}
	m.discardTrimmed(s)
	m.trimCopy(s)
}

// discardTrimmed frees the bytes before the first one that clients can read.
func (m *Machine) discardTrimmed(s *state) {
	var forHolders *state
	if m.local.held[s.id] != nil {
		forHolders = s.clone(s.generation)
	}
	before := s.stored()
	to, unflushed, cached := max(s.base(), s.rare.first.Position), s.unflushed(), s.cachedRanges()
	i, from := s.coldFrom(to)
	m.unlink(s, 0, i)
	if s.cold = slices.Clone(s.cold[i:]); len(s.cold) > 0 && from < to {
		s.cold[0].offset += to - from
		if o, ok := m.objects.Get(s.cold[0].object); ok {
			o.bytes -= int64(to - from)
			m.objects.Set(s.cold[0].object, o)
		}
	}
	s.rare.start = s.rare.first
	m.countStored(s, s.stored()-before)
	freed := int64(s.hot.Drop(to))
	m.local.memory -= freed
	if forHolders != nil {
		m.local.keepUntrimmed(forHolders, freed)
	}
	m.local.trimmed(m, s, unflushed-s.unflushed(), cached-s.cachedRanges())
}

// trimmed accounts for bytes that are no longer kept.
func (l *local) trimmed(m *Machine, s *state, unflushed int64, cached int) {
	l.unflushed -= unflushed
	l.cached.died(cached, m.isCached)
	if s.ticket != 0 && s.unflushed() == 0 {
		s.ticket = 0
		l.dirty.died(1, m.isDirty)
	}
}
