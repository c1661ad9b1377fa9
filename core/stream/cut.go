package stream

import (
	"slices"

	"ursula/core/stream/slot"
)

// Cut is a point-in-time view of a group's state, from which a checkpoint is written to the object
// store (docs/internals/formats/manifest.md). It is immutable, and may be read while the machine
// applies commands.
type Cut struct {
	// Full is true if Each visits all streams, and false if it visits only those that changed since
	// the previous checkpoint (see Base).
	Full bool

	// Pending is true if some forks are still being created.
	Pending bool

	snapshot  *Snapshot
	base      Base
	unflushed bool
}

// Base identifies the previous checkpoint, so that the next one can be limited to the streams that
// changed since. With the zero Base, the next checkpoint includes all streams.
type Base struct {
	// Index is a log index. The checkpoint includes all changes up to this index.
	Index uint64
	// Committed is true if the group's state and the previous checkpoint are known to agree on
	// where stream bytes are stored.
	//
	// The two can disagree for a while. A leader that writes a checkpoint also writes unflushed
	// bytes to cold objects. The checkpoint records the locations of these bytes at once, but the
	// state learns them only from a later OpFlush. If an earlier leader wrote the checkpoint, the
	// current leader does not know whether that OpFlush was committed.
	//
	// A flush does not normally count as a change of a stream. But if Committed is false, the next
	// checkpoint also includes the streams that were flushed after Index, because their locations
	// may differ.
	Committed bool
}

// Cut returns a view of the current state, from which a checkpoint can be written. It takes
// constant time. The caller must release the cut.
//
// base identifies the previous checkpoint. Normally Cut.Each visits only the streams that changed
// since that checkpoint. If the machine cannot tell which streams those are, it sets Cut.Full, and
// Each visits all streams.
func (m *Machine) Cut(base Base) *Cut {
	return &Cut{
		Full: base.Index == 0 || base.Index < m.streams.stampFloor || base.Index > m.logIndex, Pending: tree(&m.pending).Len() > 0,
		snapshot: m.Freeze(), base: base, unflushed: m.local.unflushed > 0,
	}
}

// Next returns the Base to pass to Machine.Cut for the following checkpoint. Use it only after both
// have happened:
//   - This checkpoint is stored.
//   - The locations of the bytes that this checkpoint flushed are committed to the log.
func (c *Cut) Next() Base { return Base{c.snapshot.logIndex, true} }

// differs reports whether a stream may have changed since the checkpoint that b identifies, so that
// the next checkpoint must include it. changedAt and flushedAt are the log indexes of the stream's
// last change and last flush. A stream with unflushed bytes always counts as changed.
func (b Base) differs(changedAt, flushedAt uint64, unflushed bool) bool {
	return changedAt > b.Index || unflushed || !b.Committed && flushedAt > b.Index
}

// At sets the log index of the last command that the machine's state includes. Call it after
// reading a portable Raft snapshot (see Snapshot.WriteTo), which stores no log indexes. At does
// nothing if the machine already has a log index.
//
// A machine that was read from a portable snapshot does not know at which log index each stream
// last changed. So if the previous checkpoint is older than the given index, the machine cannot
// tell which streams have changed since, and the next checkpoint includes all streams (see
// Cut.Full).
func (m *Machine) At(index uint64) {
	if m.logIndex == 0 {
		m.logIndex, m.streams.stampFloor = index, index
	}
}

// Changed is one stream that must be written to a checkpoint. Cut.Each produces these values.
type Changed struct {
	Name Name
	Gone bool // there is no stream of this name

	state *state
}

// Extent locates a flushed range of a stream in a cold object. Extents come in lists, in stream
// order, so an extent stores only its end position, To. It starts where the previous extent in the
// list ends.
type Extent struct {
	To     uint64
	Object uint64
	Offset uint64 // offset of the first byte in the object
}

// Each calls visit for each stream that the checkpoint must include, in name order, until visit
// returns false. If Each returns an error, some streams were skipped. The error wraps ErrIndex.
func (c *Cut) Each(visit func(Changed) bool) error {
	t := c.snapshot.streams
	if c.Full {
		t.Scan(func(name Name, s *state) bool { return visit(Changed{Name: name, state: s}) })
		return t.err()
	}
	t.ascend("", c.base.Index+1, func(s *state) bool {
		return !c.base.differs(s.changed, s.flushStamp, s.unflushed() > 0) || visit(Changed{Name: s.name, Gone: s.absent, state: s})
	})
	return t.err()
}

// EachUnflushed is like Each, for the streams that have unflushed bytes. Those are all in memory,
// so it reads no index.
func (c *Cut) EachUnflushed(visit func(Changed) bool) {
	tree(&c.snapshot.streams.cache).Scan(func(name Name, s *state) bool {
		return s.absent || s.unflushed() == 0 || visit(Changed{Name: name, state: s})
	})
}

// HasUnflushed reports whether the stream has unflushed bytes.
func (s *Changed) HasUnflushed() bool { return s.state.unflushed() > 0 }

// Unflushed returns up to limit of the stream's unflushed bytes. They start at position from, or at
// the first unflushed byte if that is later.
func (s *Changed) Unflushed(from uint64, limit int64) FlushCandidate {
	return s.state.flushCandidate(max(from, s.state.flushed()), limit)
}

// Entry encodes the stream entry for the checkpoint, and appends it to dst. The caller must already
// have written all of the stream's unflushed bytes to cold objects, and passes their locations in
// extents.
func (s *Changed) Entry(dst []byte, extents []Extent) []byte {
	flushed := *s.state
	flushed.cold = slices.Clip(flushed.cold)
	for _, p := range extents {
		flushed.cold = append(flushed.cold, coldRange{p.To, p.Object, p.Offset, flushed.recordsTo(p.To)})
	}
	return flushed.append(dst)
}

// Empty reports whether the checkpoint has no streams to write: none has changed since the previous
// checkpoint, and none has unflushed bytes. It is always false for a full cut.
func (c *Cut) Empty() bool {
	t := c.snapshot.streams
	return !c.Full && !c.base.differs(t.changed, t.flushStamp, c.unflushed)
}

// Streams is how many streams the group has.
func (c *Cut) Streams() int { return c.snapshot.streams.Len() }

// Time returns the time of the last successful command that the cut includes, in Unix milliseconds.
func (c *Cut) Time() int64 { return int64(c.snapshot.counters[4]) }

// Newest returns the highest incarnation that the group has allocated.
func (c *Cut) Newest() uint64 { return c.snapshot.counters[0] }

// Garbage returns the numbers of the cold objects that no stream references any more, and that
// await deletion.
func (c *Cut) Garbage() []uint64 { return c.snapshot.garbage }

// Claim returns the slots that the group owns, if the group has been the parent or the child of a
// split. Otherwise it returns nil, and the group still has its initial slots.
func (c *Cut) Claim() *slot.Share {
	if c.snapshot.slots == nil {
		return nil
	}
	return new(c.snapshot.slots.share)
}

// MovedSlots returns the slots that splits have moved to other groups, oldest first. The caller
// must not modify the result.
func (c *Cut) MovedSlots() []MovedSlots {
	if c.snapshot.slots == nil {
		return nil
	}
	return c.snapshot.slots.movedSlots
}

// Objects returns the numbers of the cold objects that the state references, in ascending order.
func (c *Cut) Objects() []uint64 { return c.snapshot.Objects() }

// Refers reports whether the state references a cold object.
func (c *Cut) Refers(id uint64) bool {
	_, ok := tree(&c.snapshot.objects).Get(id)
	return ok
}

// State returns the group's counters, such as its highest incarnation. A checkpoint needs these in
// addition to the streams, cold objects and metadata entries. The result uses the item encoding of
// a Raft snapshot.
//
// It omits the outbox, which clients can fill beyond the size of a root. Every restore derives the
// references from the forks that it finds (see Reconcile), so it has nothing to release.
func (c *Cut) State() []byte { return items(c.snapshot.writeCounters) }

// MetadataVersion returns a number that changes whenever any metadata entry changes.
func (c *Cut) MetadataVersion() uint64 { return c.snapshot.counters[3] }

// Metadata returns all metadata entries, encoded like the items of a Raft snapshot.
func (c *Cut) Metadata() []byte { return items(c.snapshot.writeMetadata) }
