package stream

import "slices"

// trim applies OpTrim: clients can no longer read the bytes before c.Position. How far a trim may
// go depends on who requested it:
//   - A client may trim only up to the position of the stream snapshot (see Published). Without
//     one, it cannot trim.
//   - The server trims automatically to enforce a bucket's retention settings, and needs no
//     snapshot for that. If the stream has a snapshot, such a trim stops at the snapshot's
//     position. It also stops at that of a fold.
//
// A client's trim removes the fold, which would keep some of the trimmed messages. The snapshot
// takes its place.
func (m *Machine) trim(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}
	}
	to, extra := Mark{Position: c.Position}, s.readExtra()
	if c.Before != nil {
		to.Records = *c.Before
	}
	if covered := extra.snapshot; c.Automatic && covered != nil && covered.At < to.Position {
		to = Mark{covered.At, covered.Records}
	}
	if f := extra.fold; c.Automatic && f != nil && f.At < to.Position {
		to = Mark{f.At, f.Records}
	}
	switch at := to.Position; {
	case s.id != c.ID:
		err = ErrForeignOffset
	case s.counted && c.Before == nil:
		err = errIncomplete
	case at > s.tail:
		err = ErrBeyondTail
	case !c.Automatic && (extra.snapshot == nil || at > extra.snapshot.At):
		err = ErrNoSnapshot
	case !c.Automatic && at < extra.first.Position:
		err = ErrRetention
	case c.Fold != nil && extra.fold == nil:
		err = ErrStaleFold
	case at > extra.first.Position:
		if !c.Automatic {
			m.dropFold(s)
		}
		s.editExtra().first = to
		s.extra.forgetDates()
		m.discard(s)
	}
	if err == nil {
		m.trimDigest(s)
	}
	return Result{Err: err, Next: s.at(s.readExtra().first.Position), Closed: s.closed}
}

// discard frees the trimmed bytes of a stream. It does nothing while the stream has forks, because
// they may still read those bytes.
func (m *Machine) discard(s *state) {
	if s.discardable() {
		m.discardTrimmed(s)
		m.trimCopy(s)
	}
}

// discardable reports whether the stream stores trimmed bytes that no fork reads.
func (s *state) discardable() bool {
	extra := s.readExtra()
	return s.refCount() == 0 && extra.start != extra.first
}

// discardTrimmed frees a stream's trimmed bytes: it drops them from memory, and drops their
// references to cold objects. Unlike discard, it does not check whether forks still read them.
func (m *Machine) discardTrimmed(s *state) {
	var pinned *state
	if m.local.pins[s.id] != nil {
		pinned = s.clone(s.generation)
	}
	before := s.stored()
	to, unflushed, cached := max(s.base(), s.extra.first.Position), s.unflushed(), s.cachedRanges()
	i, from := s.coldFrom(to)
	m.unlink(s, 0, i)
	s.cold = slices.Clone(s.cold[i:])
	if len(s.cold) > 0 && from < to {
		s.cold[0].offset += to - from
		if o, ok := tree(&m.objects).Get(s.cold[0].object); ok {
			o.bytes -= int64(to - from)
			tree(&m.objects).Set(s.cold[0].object, o)
		}
	}
	s.extra.start = s.extra.first
	m.countStored(s, s.stored()-before)
	freed := int64(s.hot.Drop(to))
	m.local.memory -= freed
	if pinned != nil {
		m.local.keepUntrimmed(pinned, freed)
	}
	m.local.trimmed(m, s, unflushed-s.unflushed(), cached-s.cachedRanges())
}

// trimmed updates l.unflushed and the eviction and flush queues (l.cached, l.dirty) after a trim of
// s. The last two arguments say what the trim has dropped from memory: the number of unflushed
// bytes, and the number of flushed ranges whose bytes were still cached.
func (l *local) trimmed(m *Machine, s *state, unflushed int64, cached int) {
	l.unflushed -= unflushed
	l.cached.addDead(cached, m.isCached)
	if s.ticket != 0 && s.unflushed() == 0 {
		s.ticket = 0
		l.dirty.addDead(1, m.isDirty)
	}
}
