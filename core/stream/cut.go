package stream

import (
	"slices"

	"ursula/core/stream/slot"
)

// Cut is a group's state at one moment, for the manifest in the object store
// (docs/internals/formats/manifest.md). It never changes and may be read while the machine goes on.
type Cut struct {
	// Full says that Each visits all streams, and not only those that differ from the base.
	Full bool

	// Pending says that there are forks in it that clients cannot see yet.
	Pending bool

	snapshot  *Snapshot
	base      Base
	unflushed bool
}

// Base is the checkpoint that a cut continues. With the zero value the cut is full.
type Base struct {
	// Index is a log index up to which the checkpoint has all changes.
	Index uint64
	// Committed says that the group has recorded the places of all bytes that the checkpoint stored. That is not known of
	// another leader's checkpoint, so the cut then also has the streams that were flushed since.
	Committed bool
}

// Cut takes a cut. Like Freeze it costs the same however large the state is. It is full if the changes since the
// base are not known. The caller releases it.
func (m *Machine) Cut(base Base) *Cut {
	return &Cut{
		Full: base.Index == 0 || base.Index < m.streams.forgotten || base.Index > m.clock, Pending: m.pending.Len() > 0,
		snapshot: m.Freeze(), base: base, unflushed: m.local.unflushed > 0,
	}
}

// Next returns the base for the cut after this one, once this one is stored and its places are committed.
func (c *Cut) Next() Base { return Base{c.snapshot.clock, true} }

// differs reports whether an entry with these stamps may differ from that of the base.
func (b Base) differs(changed, placed uint64, unflushed bool) bool {
	return changed > b.Index || unflushed || !b.Committed && placed > b.Index
}

// At tells a machine that was read from a portable snapshot the log index of its last command. Earlier changes have no
// stamps. It has no effect on others.
func (m *Machine) At(index uint64) {
	if m.clock == 0 {
		m.clock, m.streams.forgotten = index, index
	}
}

// Changed is a stream of a cut.
type Changed struct {
	Name Name
	Gone bool // there is no stream of this name

	state *state
}

// Place is where bytes of a stream, from the end of those before up to To, lie in the cold store.
type Place struct {
	To     uint64
	Object uint64
	Offset uint64 // of the first byte in the object
}

// Each calls visit with the streams of the cut, in the order of names, until it returns false. After an error, which
// wraps ErrIndex, some were left out.
func (c *Cut) Each(visit func(Changed) bool) error {
	t := c.snapshot.streams
	if c.Full {
		t.Scan(func(name Name, s *state) bool { return visit(Changed{Name: name, state: s}) })
		return t.err()
	}
	t.ascend("", c.base.Index+1, func(s *state) bool {
		return !c.base.differs(s.changed, s.placed, s.unflushed() > 0) || visit(Changed{Name: s.name, Gone: s.absent, state: s})
	})
	return t.err()
}

// Unflushed returns the range of the stream that only memory holds, of at most limit bytes
// from offset from on.
func (s *Changed) Unflushed(from uint64, limit int64) FlushCandidate {
	return s.state.flushCandidate(max(from, s.state.flushed()), limit)
}

// Entry appends the stream's record to dst. places has the places of its unflushed bytes, all
// of them.
func (s *Changed) Entry(dst []byte, places []Place) []byte {
	flushed := *s.state
	flushed.cold = slices.Clip(flushed.cold)
	for _, p := range places {
		flushed.cold = append(flushed.cold, coldRange{p.To, p.Object, p.Offset, flushed.recordsTo(p.To)})
	}
	return flushed.append(dst)
}

// Empty reports whether nothing changed since the base.
func (c *Cut) Empty() bool {
	t := c.snapshot.streams
	return !c.Full && !c.base.differs(t.changed, t.placed, c.unflushed)
}

// Streams is how many streams the group has.
func (c *Cut) Streams() int { return c.snapshot.streams.Len() }

// Time is the time of the last command before the cut, in Unix milliseconds.
func (c *Cut) Time() int64 { return int64(c.snapshot.counters[4]) }

// Newest is the newest incarnation that the group has given to a stream.
func (c *Cut) Newest() uint64 { return c.snapshot.counters[0] }

// Garbage returns the objects that nothing in the state reaches.
func (c *Cut) Garbage() []uint64 { return c.snapshot.garbage }

// Claim returns the slots that the group had, or nil for those that the cluster began with for it.
func (c *Cut) Claim() *slot.Share {
	if c.snapshot.slots == nil {
		return nil
	}
	return new(c.snapshot.slots.share)
}

// Given returns the shares that went to other groups, oldest first. It must not be changed.
func (c *Cut) Given() []Given {
	if c.snapshot.slots == nil {
		return nil
	}
	return c.snapshot.slots.given
}

// Refers reports whether bytes of a stream lie in an object.
func (c *Cut) Refers(id uint64) bool {
	_, ok := c.snapshot.objects.Get(id)
	return ok
}

// State returns what the group has beside streams, objects and metadata entries: counters and
// references to release. The encoding is that of a snapshot's items.
func (c *Cut) State() []byte {
	return items(func(e *itemWriter) {
		c.snapshot.writeCounters(e)
		c.snapshot.writeReleases(e)
	})
}

// MetadataVersion changes with each change of the metadata entries.
func (c *Cut) MetadataVersion() uint64 { return c.snapshot.counters[3] }

// Metadata returns all metadata entries, encoded as a snapshot's items.
func (c *Cut) Metadata() []byte { return items(c.snapshot.writeMetadata) }
