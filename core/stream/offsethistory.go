package stream

// OffsetHistory says which incarnation a stream's offsets carry at which positions. Most streams
// have no history, and all their offsets carry the stream's ID. A history has two uses:
//   - In a fork, the inherited bytes keep the offsets that they have in the source.
//   - After a restore, new bytes may take the positions of lost bytes, but must not get their
//     offsets.
//
// It is an immutable linked list, with the highest positions first. Each element assigns its
// Incarnation to the positions in (Before.To, To], or in [0, To] if Before is nil. Positions above
// the first element's To carry the stream's ID.
type OffsetHistory struct {
	To          uint64
	Incarnation uint64
	Before      *OffsetHistory
}

// incarnation returns the incarnation that the offset of the given position carries. If the history
// does not cover the position, the result is id, which must be the stream's ID.
func (p *OffsetHistory) incarnation(id, position uint64) uint64 {
	for ; p != nil && position <= p.To; p = p.Before {
		id = p.Incarnation
	}
	return id
}

// LostBefore reports whether a stream with this history has lost some of the bytes before a
// position that a fork has inherited from it. Other bytes may have taken their place.
func (p *OffsetHistory) LostBefore(position uint64, fork *OffsetHistory) bool {
	inherited := fork.incarnation(0, position)
	for ; p != nil; p = p.Before {
		if p.Incarnation == inherited {
			return p.To < position
		}
	}
	return false
}

// At returns the offset of a position in the stream, or in its fold (see Info.Folded).
func (i *Info) At(position uint64) Offset {
	if i.Folded && position < i.Fold.At {
		return Offset{Position: position, Incarnation: i.Fold.ID}
	}
	return i.Written(position)
}

// Written returns the offset of a position in the bytes that were appended, even if i describes a
// page of the fold.
func (i *Info) Written(position uint64) Offset {
	return Offset{Position: position, Incarnation: i.History.incarnation(i.ID, position)}
}

// CurrentIncarnation returns the stream's current incarnation: the one that the offsets of newly
// appended bytes carry. This is usually the stream's ID, but a restore changes it, and so does
// the first append after an OpRenew. If the stream uses legacy offsets, which carry no incarnation,
// it is the stream's ID.
func (i *Info) CurrentIncarnation() uint64 { return i.History.currentIncarnation(i.ID) }

// Check returns ErrForeignOffset if the offset does not belong to this stream.
func (i *Info) Check(o Offset) error {
	o = i.Resolve(o)
	if o.Same(i.At(o.Position)) {
		return nil
	}
	return ErrForeignOffset
}

// OtherIncarnation returns the incarnation in a client's offset if this stream and its fold have no
// such offset, and otherwise 0. Unlike Check, it makes no exception for position 0. It is for
// copies that may be outdated, to which such an offset suggests that the stream has been recreated.
func (i *Info) OtherIncarnation(o Offset) uint64 {
	if o == (Offset{}) || i.InFold(o) {
		return 0
	}
	if resolved := i.Resolve(o); resolved.Legacy() && o.Migrated() {
		o = resolved
	} else {
		o.Incarnation &= 1<<lastDigitShift - 1
	}
	if o == i.Written(o.Position) {
		return 0
	}
	return o.Incarnation
}

// Resume returns the offset at which a client should continue reading, after Check has refused the
// client's offset o. Check refuses o, for example, if a restore has lost bytes that the client had
// already read.
//
// The result is the end of the common prefix of this stream and the bytes that the client has read.
// If they have no common prefix, or if it ends in trimmed bytes, the result is the stream's
// Beginning.
func (i *Info) Resume(o Offset) Offset {
	o = i.Resolve(o)
	if o.Position > i.Tail && i.Check(o) == nil { // see Machine.CheckNotLost
		return i.At(i.Tail)
	}
	for p := i.History; p != nil; p = p.Before {
		if p.To < o.Position && i.At(p.To).Incarnation == o.Incarnation {
			if p.To < i.First {
				break
			}
			return i.At(p.To)
		}
	}
	return i.Beginning()
}

// Lost reports whether an offset that this stream has issued is in bytes that it has lost since.
// Unlike Check, it is right for an outdated Info too, which lacks later incarnations.
func (i *Info) Lost(o Offset) bool {
	return i.Check(o) != nil && (o.Legacy() || o.Incarnation < i.CurrentIncarnation())
}

// MaxForkDepth bounds the length of a fork's chain of sources. A read of inherited bytes may visit
// every source, and the fork's OffsetHistory grows with the chain.
const MaxForkDepth = 256

// Diverge prepares the command c to create a fork of source at the given position.
//
// It returns ErrForkDepth if the fork would have more than MaxForkDepth ancestors: its source, the
// source of that stream, and so on. It returns ErrTrimmed in two cases:
//   - The position is in the source's trimmed bytes.
//   - The source is trimmed, and the position is before that of its stream snapshot or its fold. A
//     fork of a trimmed stream inherits these, so it must not diverge earlier.
func (c *Command) Diverge(source *Info, at uint64) error {
	if at < source.First || source.Inherited() != nil && at < source.Snapshot.At {
		return ErrTrimmed
	}
	if source.NeedsFold() && at < source.Fold.At {
		return &refusal{ErrTrimmed, "the source is compacted and trimmed, so a fork begins at its Stream-Compacted-Offset or later"}
	}
	c.First = Mark{source.First, source.FirstRecord}
	c.Fork.SourceID, c.Fork.At, c.Fork.Depth = source.ID, at, 1
	if source.Fork != nil {
		c.Fork.Depth += source.Fork.Depth
	}
	if c.Fork.Depth > MaxForkDepth {
		return ErrForkDepth
	}
	c.History = source.historyAt(at)
	return nil
}

// historyAt returns the OffsetHistory for a new fork of this stream. The fork inherits the bytes
// before position, and the history gives those bytes the same offsets as they have in this stream.
func (i *Info) historyAt(position uint64) *OffsetHistory {
	if i.Legacy() {
		return LegacyHistory()
	}
	before := i.History
	for before != nil && before.To >= position {
		before = before.Before
	}
	return &OffsetHistory{To: position, Incarnation: i.At(position).Incarnation, Before: before}
}

// at returns the offset that clients see for the given position in the stream. It is the equivalent
// of Info.At.
func (s *state) at(position uint64) Offset {
	return Offset{Position: position, Incarnation: s.history.incarnation(s.id, position)}
}

func (s *state) currentIncarnation() uint64 { return s.history.currentIncarnation(s.id) }

// renew changes the incarnation in the stream's offsets. All positions after the given one get the
// given incarnation, including those of future bytes. A restore uses this so that new bytes never
// get the offsets that lost bytes had.
//
// The position must be at least as high as the position of every earlier call for this stream.
func (s *state) renew(position, incarnation uint64) {
	before := s.history
	if before != nil && before.To == MaxOffset {
		// An earlier restore or migration has set the incarnation of future bytes.
		before = &OffsetHistory{To: position, Incarnation: before.Incarnation, Before: before.Before}
	} else {
		before = &OffsetHistory{To: position, Incarnation: s.id, Before: before}
	}
	if before.Before != nil && before.Before.To == position {
		// Drop an empty range: the previous element ends at position.
		before = before.Before
	}
	s.history = &OffsetHistory{To: MaxOffset, Incarnation: incarnation, Before: before}
}
