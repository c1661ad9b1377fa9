package stream

import (
	"slices"

	"ursula/core/stream/slot"
)

// Cut is a group's state at one moment, for the manifest in the object store
// (docs/formats/manifest.md). It never changes and may be read while the machine goes on.
type Cut struct {
	// Full says that Each visits all streams, and not only those that changed since the
	// last cut.
	Full bool

	// Pending says that there are forks in it that clients cannot see yet.
	Pending bool

	snapshot *Snapshot
	changed  []Name // sorted
}

// tracking lists the streams that changed since the last cut. Only a leader that takes cuts
// needs it.
type tracking struct {
	cut     uint32 // number of the last cut
	on      bool
	changed []Name
}

// Cut takes a cut. Like Freeze it costs the same however large the state is. It is full if
// full is set, and if the changes since the last cut are not known.
func (m *Machine) Cut(full bool) *Cut {
	t := &m.local.tracking
	c := &Cut{Full: full || !t.on, Pending: m.pending.Len() > 0, snapshot: m.Freeze()}
	if !c.Full {
		slices.Sort(t.changed)
		c.changed = slices.Compact(t.changed)
	}
	*t = tracking{cut: t.cut + 1, on: true}
	return c
}

// ForgetCuts ends the tracking of changes; the next cut is a full one.
func (m *Machine) ForgetCuts() { m.local.tracking = tracking{cut: m.local.tracking.cut} }

// mark notes that a stream changes. A stream of this cut's number is noted already.
func (t *tracking) mark(m *Machine, s *state) {
	if t.on && s.cut != t.cut {
		s.cut = t.cut
		t.note(m, s.name)
	}
}

// note adds a name. If there are more names than streams, a full cut is the cheaper one.
func (t *tracking) note(m *Machine, name Name) {
	if !t.on {
		return
	}
	if len(t.changed) > m.streams.Len()+minTracked {
		m.ForgetCuts()
		return
	}
	t.changed = append(t.changed, name)
}

// minTracked is how many changes are tracked however few streams there are.
const minTracked = 1024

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

// Each calls visit with the streams of the cut, in the order of names, until it returns false.
func (c *Cut) Each(visit func(Changed) bool) {
	if c.Full {
		c.snapshot.streams.Scan(func(name Name, s *state) bool { return visit(Changed{Name: name, state: s}) })
		return
	}
	for _, name := range c.changed {
		s, ok := c.snapshot.streams.Get(name)
		if !visit(Changed{Name: name, Gone: !ok, state: s}) {
			return
		}
	}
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

// Empty reports whether nothing changed since the last cut.
func (c *Cut) Empty() bool { return !c.Full && len(c.changed) == 0 }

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
