package stream

// OffsetHistory is an immutable linked list of the position ranges in which a stream's offsets carry an incarnation
// other than the stream's ID. Most streams have none. Each element assigns its Incarnation to the positions after
// Before.To (or from 0, if Before is nil), up to and including its own To.
//
// It keeps a source's offsets valid in its forks. It also keeps the offsets of bytes that a restore has lost from
// matching new bytes at the same positions.
type OffsetHistory struct {
	To          uint64
	Incarnation uint64
	Before      *OffsetHistory
}

// incarnation returns the incarnation that the offset of the given position carries. id is the stream's ID.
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
// position up to which the client has seen the same bytes as the stream has now. If there is none, or it is trimmed, it
// is the first readable position.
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

// Diverge fills in the fields of c that are needed to fork the source at the given position. It returns ErrForkDepth if
// the chain of sources would be too long. It returns ErrTrimmed if the position is in the source's trimmed bytes, or
// before the stream snapshot that replaces those bytes.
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

// renew gives a new incarnation to the offsets of all bytes after the given position, which must not be less than in an
// earlier call.
func (s *state) renew(position, incarnation uint64) {
	before := s.history
	if before != nil && before.To == MaxOffset { // an earlier restore or migration has set the incarnation of future bytes
		before = &OffsetHistory{To: position, Incarnation: before.Incarnation, Before: before.Before}
	} else {
		before = &OffsetHistory{To: position, Incarnation: s.id, Before: before}
	}
	if before.Before != nil && before.Before.To == position { // the new range would be empty: the stream has not grown
		before = before.Before
	}
	s.history = &OffsetHistory{To: MaxOffset, Incarnation: incarnation, Before: before}
}
