package stream

import (
	"slices"
)

// streamSet holds the streams of a group. It consists of the stream index on disk, and a cache in memory that takes
// precedence over the index. The cache has two kinds of entries:
//   - Changes that are not in the index yet: new or changed streams, and tombstones of removed streams.
//   - Results of index lookups: a copy of the stream's entry, or a tombstone if the index has no such stream. These
//     entries are immutable, and are recognised by state.generation being 0.
//
// Without an Index, the cache has all streams, and no entry has generation 0.
//
// If reading the index fails, a method acts as if the index had no further entries, and the err method returns the
// error from then on. During Apply, the failing method panics with an indexFailure instead, because a command must not
// continue with a wrong answer.
type streamSet struct {
	cache sortedMap[Name, *state]
	disk  *layers   // the index's current tables; change it with setDisk
	refs  tableRefs // references to those tables
	index *Index

	count int    // of streams
	sum   uint64 // sum of the checksums of the streams that have not changed since they were spilled

	// The following three fields are log indexes. This package calls a log index a "stamp" if it records when something
	// changed.
	changed    uint64 // of the newest change of an entry
	flushStamp uint64 // of the newest flush
	stampFloor uint64 // for changes up to this log index, the streams' stamps and tombstones may be missing

	excess    Excess   // of the cached entries, except those that the current command is changing
	changing  []*state // see beginChange
	inCommand bool

	applying *local // not nil during Apply
	broken   error  // why a command was applied in part only
}

// indexFailure is the panic value that aborts a command if the index cannot be read. Apply recovers it.
type indexFailure struct{ err error }

// frozen returns a read-only copy of t, which shares the stream states with t. The caller has two duties:
//   - Increment Machine.generation, so that the machine copies a shared state before changing it.
//   - Call refs.release on the copy when done with it, to release the index tables.
func (t *streamSet) frozen() *streamSet {
	c := *t
	c.cache, c.refs, c.applying = copyTree(&t.cache), t.disk.retain(), nil
	return &c
}

// err returns an error that wraps ErrIndex if some streams cannot be read.
func (t *streamSet) err() error {
	if t.broken != nil {
		return t.broken
	}
	return t.disk.err()
}

// check reports whether err, the error from a read of the index, is nil. During Apply it never returns false: it panics
// with an indexFailure instead, in order to abort the command.
func (t *streamSet) check(err error) bool {
	if err != nil && t.applying != nil {
		panic(indexFailure{err})
	}
	return err == nil
}

// Len returns the number of streams.
func (t *streamSet) Len() int { return t.count }

// Get returns a stream, and reads the index on a cache miss. It caches the result only during Apply.
func (t *streamSet) Get(name Name) (*state, bool) {
	s, ok := tree(&t.cache).Get(name)
	if !ok && t.disk != nil {
		var err error
		s, err = t.disk.get(name)
		if ok = t.check(err); ok && t.applying != nil {
			t.admit(t.applying, s)
		}
	}
	if !ok || s.absent {
		return nil, false
	}
	return s, true
}

// cached is like Get, but never reads the index.
func (t *streamSet) cached(name Name) (*state, bool) {
	s, ok := tree(&t.cache).Get(name)
	return s, ok && !s.absent
}

// admit puts a stream entry that was read from the index into the cache. The cache must not have an entry of that name
// yet.
func (t *streamSet) admit(l *local, s *state) {
	t.set(s)
	if s.absent {
		return
	}
	s.media = l.media.of(s.media.contentType)
	if !s.deleted {
		l.deadlines.watch(s)
		l.deadlines.newest = max(l.deadlines.newest, s.expiredAt)
	}
}

// insert adds a stream whose name is free.
func (t *streamSet) insert(s *state) {
	if old := t.set(s); old == nil || old.absent {
		t.count++
	}
}

// replace replaces a stream's current state, old, by next. It also maintains t.sum, the sum of the checksums of the
// streams that are unchanged since they were spilled. If old was such a stream (its generation is 0), replace subtracts
// its checksum.
func (t *streamSet) replace(old, next *state) {
	if old.generation == 0 {
		t.sum -= old.checksum()
	}
	t.set(next)
}

// maxTombstones limits the cached tombstones of a streamSet that has no Index, and so never spills. All tombstones are
// dropped once their number exceeds the number of streams plus maxTombstones.
const maxTombstones = 1024

// remove replaces a stream by a tombstone.
func (t *streamSet) remove(s *state, generation uint32, stamp uint64) {
	t.replace(s, &state{generation: generation, name: s.name, absent: true, changed: stamp})
	t.count, t.changed = t.count-1, stamp
	if t.index == nil && tree(&t.cache).Len() > 2*t.count+maxTombstones {
		t.keepCached(func(s *state) bool { return !s.absent })
		t.stampFloor = stamp
	}
}

// keepCached removes from the cache each entry for which keep returns false. It builds a new tree from the remaining
// entries, because that is faster than many deletions.
func (t *streamSet) keepCached(keep func(*state) bool) {
	var kept sortedMap[Name, *state]
	t.excess = Excess{}
	tree(&t.cache).Scan(func(name Name, s *state) bool {
		if keep(s) {
			if tree(&kept).Load(name, s); !s.changing {
				t.excess.add(s, 1)
			}
		}
		return true
	})
	t.cache = kept
}

// eachCached visits the streams in the cache.
func (t *streamSet) eachCached(visit func(*state)) {
	tree(&t.cache).Scan(func(_ Name, s *state) bool {
		if !s.absent {
			visit(s)
		}
		return true
	})
}

// Scan calls visit with all streams in the order of their names, until it returns false.
func (t *streamSet) Scan(visit func(Name, *state) bool) { t.Ascend("", visit) }

// Ascend is like Scan, but starts at startName.
func (t *streamSet) Ascend(startName Name, visit func(Name, *state) bool) {
	t.ascend(startName, 0, func(s *state) bool { return s.absent || visit(s.name, s) })
}

// ascend is like Ascend, but also visits tombstones. minIndex is a log index that can save time: ascend may skip the
// entries that have been neither changed nor flushed since then. Pass 0 to visit all entries.
func (t *streamSet) ascend(startName Name, minIndex uint64, visit func(*state) bool) {
	if t.disk == nil {
		tree(&t.cache).Ascend(startName, func(_ Name, s *state) bool { return visit(s) })
		return
	}
	cache, types := tree(&t.cache).Iter(), new(mediaTypes)
	cached, more := cache.Seek(startName), true
	var invalid error
	// To save time, skip the tables in which nothing has changed since log index minIndex.
	//
	// This cannot produce a wrong entry. If a stream's newest row is in a skipped table, the merge may return an
	// outdated row of that stream from an older table. But the outdated row also dates from before minIndex, so the
	// comparison with minIndex below filters it out.
	stack := slices.DeleteFunc(slices.Clone(t.disk.stack), func(in layer) bool { return in.newest < minIndex })
	err := t.disk.merge(stack, entryKey(startName), []byte{keyEntry + 1}, func(key, value []byte, in *layer) bool {
		hidden := false
		for more && cached && string(cache.Key()) <= string(key[1:]) {
			hidden = string(cache.Key()) == string(key[1:])
			more, cached = visit(cache.Value()), cache.Next()
		}
		if stamp, _ := stampOf(value); more && !hidden && stamp >= minIndex {
			var s *state
			s, invalid = t.disk.decode(in, nameOf(key), value, types)
			more = invalid == nil && visit(s)
		}
		return more
	})
	for more = t.check(err) && t.check(invalid) && more; more && cached; cached = cache.Next() {
		more = visit(cache.Value())
	}
}

// eachKeyed calls visit with the streams of one category, until visit returns false. The index lists such streams under
// extra keys (see secondaryKeys), and kind is the first byte of those keys. Cached streams are visited first. The index
// may be out of date for them, so hasKey must report whether a cached stream is in the category.
func (t *streamSet) eachKeyed(kind byte, hasKey func(*state) bool, visit func(*state) bool) {
	more := true
	tree(&t.cache).Scan(func(_ Name, s *state) bool {
		more = s.absent || !hasKey(s) || visit(s)
		return more
	})
	if !more || t.disk == nil {
		return
	}
	t.check(t.disk.merge(t.disk.stack, []byte{kind}, []byte{kind + 1}, func(key, value []byte, _ *layer) bool {
		name := nameOf(key)
		if _, cached := tree(&t.cache).Get(name); cached || len(value) == 0 {
			return true
		}
		s, err := t.disk.get(name)
		return t.check(err) && (s.absent || visit(s))
	}))
}

// eachRetained visits the streams that are forks, have forks, or are hidden from clients.
func (t *streamSet) eachRetained(visit func(*state) bool) {
	t.eachKeyed(keyRetained, (*state).isRetained, visit)
}
