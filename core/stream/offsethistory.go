package stream

// OffsetHistory is an immutable list of the position ranges in which a stream's offsets carry an incarnation other than its ID.
// An element gives Incarnation to the positions up to and including To, except those that Before covers. This keeps a
// source's offsets valid in its forks, and keeps offsets of bytes lost in a restore from matching new bytes at the same
// positions. Most streams have none.
type OffsetHistory struct {
	To          uint64
	Incarnation uint64
	Before      *OffsetHistory
}

// incarnation returns the incarnation in the offset of a position. id is the stream's ID.
func (p *OffsetHistory) incarnation(id, position uint64) uint64 {
	for ; p != nil && position <= p.To; p = p.Before {
		id = p.Incarnation
	}
	return id
}

// At returns the offset of a position in the stream.
func (i *Info) At(position uint64) Offset {
	return Offset{Position: position, Incarnation: i.Past.incarnation(i.ID, position)}
}

// Present returns the incarnation in the offsets of bytes that are appended from now on.
func (i *Info) Present() uint64 { return i.Past.present(i.ID) }

// Check returns ErrForeignOffset if the offset does not belong to this stream.
func (i *Info) Check(o Offset) error {
	if o = i.Resolve(o); o.Same(i.At(o.Position)) {
		return nil
	}
	return ErrForeignOffset
}

// Resume returns the offset at which a client should continue after Check has refused its offset. That is the last
// position that the client's history shares with the stream, or else the first retained position.
func (i *Info) Resume(o Offset) Offset {
	o = i.Resolve(o)
	for p := i.Past; p != nil; p = p.Before {
		if p.To < o.Position && i.At(p.To).Incarnation == o.Incarnation {
			return i.At(max(p.To, i.First))
		}
	}
	return i.At(i.First)
}

// MaxForkDepth bounds the length of a fork's chain of sources. A read of inherited bytes may visit every source, and
// the fork's OffsetHistory grows with the chain.
const MaxForkDepth = 256

// Diverge fills in the fields of c that create a fork of source at position at. It returns ErrForkDepth if the chain of
// sources would be too long. It returns ErrTrimmed if the source has neither all bytes before the position nor a
// snapshot that replaces them.
func (c *Command) Diverge(source *Info, at uint64) error {
	if at < source.First || source.Inherited() != nil && at < source.Snapshot.At {
		return ErrTrimmed
	}
	c.First = Mark{source.First, source.FirstRecord}
	c.Fork.SourceID, c.Fork.At, c.Fork.Depth = source.ID, at, 1
	if source.Fork != nil {
		c.Fork.Depth += source.Fork.Depth
	}
	if c.Fork.Depth > MaxForkDepth {
		return ErrForkDepth
	}
	c.Past = source.historyAt(at)
	return nil
}

// historyAt returns the OffsetHistory for a fork that diverges from this stream at a position.
func (i *Info) historyAt(position uint64) *OffsetHistory {
	if i.Legacy() {
		return LegacyHistory()
	}
	before := i.Past
	for before != nil && before.To >= position {
		before = before.Before
	}
	return &OffsetHistory{To: position, Incarnation: i.At(position).Incarnation, Before: before}
}

// at returns the offset of a position, like Info.At.
func (s *state) at(position uint64) Offset {
	return Offset{Position: position, Incarnation: s.history.incarnation(s.id, position)}
}

func (s *state) present() uint64 { return s.history.present(s.id) }

// renew gives a new incarnation to the offsets of all bytes after position. position must not be less than in an
// earlier call.
func (s *state) renew(position, incarnation uint64) {
	before := s.history
	if before != nil && before.To == MaxOffset { // renewed earlier
		before = &OffsetHistory{To: position, Incarnation: before.Incarnation, Before: before.Before}
	} else {
		before = &OffsetHistory{To: position, Incarnation: s.id, Before: before}
	}
	if before.Before != nil && before.Before.To == position { // nothing was added since
		before = before.Before
	}
	s.history = &OffsetHistory{To: MaxOffset, Incarnation: incarnation, Before: before}
}
