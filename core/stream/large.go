package stream

import (
	"sync/atomic"

	"ursula/core/stream/ring"
)

// LargeEntry is an entry that a spill has left in the cache, because it is expensive to decode (see
// SpillOptions.KeepAbove). Like the result of a lookup, it is an unchanged copy of its row in the
// index, so keeping it affects no result. It becomes an ordinary entry when its stream changes.
type LargeEntry struct {
	state *state
	kept  bool // it counts as Excess.Kept; otherwise it is idle, and the next spill evicts it
	used  atomic.Bool
}

// Name returns the name of the stream.
func (e *LargeEntry) Name() Name { return e.state.name }

// Excess returns the memory that the entry takes beyond the ordinary size.
func (e *LargeEntry) Excess() int64 { return max(e.state.excess(), 0) }

// EachLarge calls visit with each LargeEntry, in no particular order. used reports whether a
// response has pinned the stream, or a Fetch has asked for it since the last call.
func (m *Machine) EachLarge(visit func(e *LargeEntry, used bool)) {
	for _, e := range m.streams.large.entries {
		visit(e, e.used.Swap(false) || m.local.pins[e.state.id] != nil)
	}
}

// Keep sets whether spills leave e in the cache. It does nothing if e has changed or left the
// cache.
func (m *Machine) Keep(e *LargeEntry, keep bool) {
	if l := &m.streams.large; l.entries[e.Name()] == e {
		l.keep(e, keep)
		if !keep { // it counts as idle until the next spill
			l.largest = max(l.largest, e.Excess())
		}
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

func (l *largeEntries) keep(e *LargeEntry, keep bool) {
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
		l.keep(e, false)
		delete(l.entries, name)
	}
}

// afterSpill returns what stays in the cache in place of s, a spilled entry, or nil. above is
// SpillOptions.KeepAbove.
func (l *largeEntries) afterSpill(s *state, above int) *LargeEntry {
	if e := l.entries[s.name]; e != nil {
		if !e.kept {
			return nil
		}
		return e
	}
	if s.absent || s.footprint() <= above {
		return nil
	}
	row := *s // shares the large parts, which are copied before a change
	row.generation, row.hot = 0, ring.Buffer{}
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
		if t.large.entries == nil {
			t.large.entries = make(map[Name]*LargeEntry)
		}
		t.large.entries[e.Name()] = e
		t.large.keep(e, true)
	}
	t.large.largest = largest
}
