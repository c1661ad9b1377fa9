package stream

import (
	"sync/atomic"

	"ursula/core/stream/ring"
)

// LargeEntry is an entry that a spill has left in the cache, because it is expensive to decode (see
// SpillOptions.KeepAbove). Like the result of a lookup, it is an unchanged copy of its row in the
// index, so keeping it affects no result. It becomes an ordinary entry when its stream changes.
//
// For example, a stream with thousands of producers is read often, but no longer written:
//  1. A spill writes its entry to the index, and leaves a kept LargeEntry in the cache.
//  2. Each read marks the entry as used, and later spills leave it in the cache.
//  3. The reads end. The machine's owner learns that from EachLarge, and calls Keep with false.
//  4. The next spill evicts the entry.
type LargeEntry struct {
	state *state
	kept  bool        // it counts as Excess.Kept; otherwise the next spill evicts it
	used  atomic.Bool // it was created or asked for since the last EachLarge
}

// Name returns the name of the stream.
func (e *LargeEntry) Name() Name { return e.state.name }

// Excess returns the memory that the entry takes beyond the ordinary size.
func (e *LargeEntry) Excess() int64 { return max(e.state.excess(), 0) }

// EachLarge calls visit with each LargeEntry, in no particular order. used reports whether a
// response has pinned the stream, or a Fetch has asked for it since the last call.
func (m *Machine) EachLarge(visit func(e *LargeEntry, used bool)) {
	for _, e := range m.streams.large.entries {
		fetched := e.used.Swap(false)
		pinned := m.local.pins[e.state.id] != nil
		visit(e, fetched || pinned)
	}
}

// Keep sets whether spills leave e in the cache. It does nothing if e has changed or left the
// cache.
func (m *Machine) Keep(e *LargeEntry, keep bool) {
	large := &m.streams.large
	if large.entries[e.Name()] != e {
		return
	}
	large.setKept(e, keep)
	if !keep { // it counts as idle until the next spill
		large.largest = max(large.largest, e.Excess())
	}
}

// LargestExcess returns the highest excess that a cached entry has had since the last spill while
// it was not kept.
func (m *Machine) LargestExcess() int64 { return m.streams.large.largest }

// largeEntries are the LargeEntry values of a streamSet. All of them are in its cache.
type largeEntries struct {
	entries map[Name]*LargeEntry
	kept    int64 // see Excess.Kept
	largest int64 // see Machine.LargestExcess
}

// add records an entry that is in the cache, and keeps it.
func (l *largeEntries) add(e *LargeEntry) {
	if l.entries == nil {
		l.entries = make(map[Name]*LargeEntry)
	}
	l.entries[e.Name()] = e
	l.setKept(e, true)
}

// setKept sets e.kept, and updates the sum l.kept.
func (l *largeEntries) setKept(e *LargeEntry, keep bool) {
	switch {
	case keep && !e.kept:
		l.kept += e.Excess()
	case !keep && e.kept:
		l.kept -= e.Excess()
	}
	e.kept = keep
}

// use records a request for a stream. It may run concurrently with itself.
func (l *largeEntries) use(name Name) {
	if e := l.entries[name]; e != nil && !e.used.Load() {
		e.used.Store(true)
	}
}

// forget is called when a stream's entry is replaced or evicted.
func (l *largeEntries) forget(name Name) {
	if e := l.entries[name]; e != nil {
		l.setKept(e, false)
		delete(l.entries, name)
	}
}

// afterSpill returns what stays in the cache in place of s, a spilled entry, or nil. above is
// SpillOptions.KeepAbove.
func (l *largeEntries) afterSpill(s *state, above int) *LargeEntry {
	existing := l.entries[s.name]
	switch {
	case existing != nil && existing.kept:
		return existing
	case existing != nil:
		return nil // Keep has given it up
	case s.absent || s.footprint() <= above:
		return nil
	}
	return newLargeEntry(s)
}

// newLargeEntry returns a copy of s that equals what a lookup in the index would return: it has no
// hot bytes, and belongs to no copy-on-write generation.
func newLargeEntry(s *state) *LargeEntry {
	row := *s // shares the large parts, which are copied before a change
	row.generation = 0
	row.hot = ring.Buffer{}
	row.hot.Reset(row.tail)
	e := &LargeEntry{state: &row}
	e.used.Store(true)
	return e
}

// restore puts the results of afterSpill back into the cache.
func (t *streamSet) restore(entries []*LargeEntry) {
	largest := t.large.largest
	for _, e := range entries {
		t.set(e.state)
		t.large.add(e)
	}
	t.large.largest = largest // set has raised it, but kept entries do not count
}
