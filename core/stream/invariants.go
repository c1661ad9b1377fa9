package stream

import "ursula/core/base/invariants"

// In builds with the tag "invariants", Apply checks each command by comparing the machine's state
// before and after it. The checks do not allocate and never read the index, so they do not change
// what a test observes.

// maxRecounted limits the cost of the checks. They recompute a machine's counters after each
// command only if the machine is small: it may have at most this many cached streams, this many
// cold objects and this many buckets.
const maxRecounted = 256

// observation holds some values of a machine at one moment. checkCommand compares the observations
// from before and after a command.
type observation struct {
	rising [6]uint64 // counters that never decrease
	stream progress  // progress of the stream that the command names
	child  *Child

	entries int  // number of streams in the cache
	indexed bool // some streams may be in the index only

	counted bool // whether rest was computed; false if the machine is too large (see maxRecounted)
	rest    remainder
}

// progress holds those values of a stream that must never decrease. All are zero if the stream is
// not cached.
type progress struct {
	id, tail, records, first, flushed uint64
	closed, deleted                   bool
}

// remainder holds the totals of the streams that are only in the index, and not in the cache. It is
// computed without reading the index, as the group's totals minus those of the cached streams.
//
// It serves to check the group's totals. A command changes only cached streams, so the remainder
// must be the same before and after the command, unless the command has loaded a stream into the
// cache.
type remainder struct {
	streams, expired, internal int
	visible, bytes             int64 // visible streams and stored bytes, summed over all buckets
	ranges                     int   // flushed ranges, summed over all cold objects
	rangeBytes                 int64
}

func (m *Machine) observe(c *Command) (o observation) {
	o.rising = [...]uint64{m.lastStream, m.lastOutbox, m.lastObject, m.lastVersion, m.featureVersion, uint64(m.removed)}
	o.child = m.child
	if s, ok := m.streams.cached(c.Name); ok {
		o.stream = progress{s.id, s.tail, s.records, s.readExtra().first.Position, s.flushed(), s.closed, s.deleted}
	}
	o.entries, o.indexed = tree(&m.streams.cache).Len(), m.HasTables()
	o.counted = max(o.entries, tree(&m.objects).Len(), tree(&m.accounts).Len()) <= maxRecounted
	if o.counted {
		o.rest.add(m)
	}
	return o
}

// add increases r by the totals of the streams that m has only in its index. To avoid reading the
// index, it adds the totals of all streams, and then subtracts each cached stream.
func (r *remainder) add(m *Machine) {
	r.streams, r.expired, r.internal = r.streams+m.streams.count, r.expired+m.local.expired, r.internal+m.local.internal
	tree(&m.accounts).Scan(func(_ string, a *account) bool {
		r.visible, r.bytes = r.visible+a.streams, r.bytes+a.bytes
		return true
	})
	tree(&m.objects).Scan(func(_ uint64, o object) bool {
		r.ranges, r.rangeBytes = r.ranges+int(o.ranges), r.rangeBytes+o.bytes
		return true
	})
	m.streams.eachCached(func(s *state) {
		r.streams--
		if s.expiredAt != 0 {
			r.expired--
		}
		if s.name.isInternal() {
			r.internal--
		} else if s.isLive() {
			r.visible--
		}
		r.bytes -= s.stored()
		r.ranges -= len(s.cold)
		r.rangeBytes -= int64(s.flushed() - s.begin().Position)
	})
}

// checkCommand compares the machine after c with the observation from before c.
func (m *Machine) checkCommand(c *Command, before observation) {
	after := m.observe(c)
	for i := range after.rising {
		invariants.Check(after.rising[i] >= before.rising[i], "the counters of a group never decrease")
	}
	if s, ok := m.streams.cached(c.Name); ok {
		m.checkStream(s)
		before.stream.checkNext(after.stream)
	}
	if !before.counted || !after.counted {
		return
	}
	m.checkCache()
	if m.child != nil && m.child != before.child {
		// After a split, parent and child must add up to the parent's earlier totals.
		child := m.child.live.Load()
		child.checkCache()
		after.rest.add(child)
		after.entries += tree(&child.streams.cache).Len()
	}
	// Skip this if the command has loaded streams from the index.
	if !before.indexed || after.entries == before.entries {
		invariants.Check(after.rest == before.rest, "the totals of a group, its buckets and its objects are the sums over the streams")
	}
}

// checkNext checks that a command has moved none of a stream's values backwards. p holds the values
// before the command, and next those after it. next may describe a new stream of the same name.
func (p progress) checkNext(next progress) {
	if p.id != next.id {
		invariants.Check(next.id > p.id, "a new stream has a greater incarnation than the one that it replaces")
		return
	}
	invariants.Check(next.tail >= p.tail && next.records >= p.records, "the tail and the number of records never decrease")
	invariants.Check(next.first >= p.first, "trimmed bytes never become readable again")
	invariants.Check(next.flushed >= p.flushed, "flushed bytes stay flushed")
	invariants.Check(!p.closed || next.closed && next.tail == p.tail, "a closed stream stays closed and does not grow")
	invariants.Check(!p.deleted || next.deleted && next.tail == p.tail, "a deleted stream stays deleted and does not grow")
}

func (m *Machine) checkStream(s *state) {
	invariants.Check(s.valid(), "the flushed ranges are in order between the first retained byte and the tail")
	invariants.Check(s.hot.Start() <= s.flushed() && s.hot.End() == s.tail, "the ring has all bytes after the flushed ranges")
	invariants.Check(!s.counted || s.ascends(s.begin().Records), "the record counts of the flushed ranges never decrease")
	invariants.Check((s.ticket != 0) == (s.unflushed() > 0), "a stream is queued for a flush exactly while it has unflushed bytes")
	invariants.Check(len(s.cold) == 0 || m.Refers(s.cold[len(s.cold)-1].object), "an object with a stream's bytes is not garbage")
	_, listed := tree(&m.pending).Get(s.name)
	invariants.Check(listed == s.pending, "the list of pending forks has exactly the pending forks")
}

// checkCache checks all cached streams, and the group's totals of memory and unflushed bytes.
// Streams that are only in the index add nothing to these two totals.
func (m *Machine) checkCache() {
	m.checkSubscriptionMemory()
	var memory, unflushed int64
	m.streams.eachCached(func(s *state) {
		m.checkStream(s)
		memory, unflushed = memory+int64(s.hot.Size()), unflushed+s.unflushed()
	})
	for _, p := range m.local.pins {
		if p.removed != nil {
			memory += int64(p.removed.hot.Size())
		}
		for _, u := range p.trimmed {
			memory += u.memory
		}
	}
	invariants.Check(memory == m.local.memory, "the memory of a group is that of its rings, pinned ones included")
	invariants.Check(unflushed == m.local.unflushed, "the unflushed bytes of a group are the sum over its streams")
}

func (m *Machine) checkSubscriptionMemory() {
	if tree(&m.metadata).Len() > maxRecounted {
		return
	}
	var sum, stored int64
	tree(&m.metadata).Scan(func(key string, e metadataEntry) bool {
		sum += MetadataMemory(key, e.value)
		stored += storedMetadata(key, e.value)
		return true
	})
	invariants.Check(sum == m.local.metadata, "the memory of subscriptions is the sum over their metadata entries")
	invariants.Check(stored == m.local.metadataBytes, "the stored size of metadata is the sum over its entries")
}
