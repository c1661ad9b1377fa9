package stream

import (
	"slices"
)

// streamSet holds the streams of a group. It consists of the stream index on disk, and a cache in
// memory that takes precedence over the index. The cache has two kinds of entries:
//   - Changes that are not in the index yet: new or changed streams, and tombstones of removed
//     streams.
//   - Results of index lookups: a copy of the stream's entry, or a tombstone if the index has no
//     such stream. These entries are immutable, and are recognised by state.generation being 0.
//
// Without an Index, the cache has all streams, and no entry has generation 0.
//
// If reading the index fails, a method acts as if the index had no further entries, and the err
// method returns the error from then on. During Apply, the failing method panics with an
// indexFailure instead, because a command must not continue with a wrong answer.
type streamSet struct {
	cache sortedMap[Name, *state]
	disk  *layers   // the index's current tables; change it with setDisk
	refs  tableRefs // references to those tables
	index *Index

	// loadedBefore has a name for some buckets. All of the bucket's streams before that name are in
	// the cache, except reference rows (see FetchBuckets). The map is immutable, and is dropped
	// when entries are evicted or the tables change.
	loadedBefore map[string]Name

	count int // number of streams
	// sum is the sum of the checksums of the streams that have not changed since they were written
	// to the index.
	sum uint64

	// prepared is nil unless a split is being prepared; it covers the same streams as sum.
	prepared *preparedSplit
	// idle is nil unless the group is being restored; it covers the same streams as sum.
	idle *restoreTotals

	// The following three fields are log indexes. In this package, a "stamp" is the log index of
	// the command that made a change. Stamps let a checkpoint find the streams that have changed
	// since the previous one. If the previous checkpoint is older than stampFloor, some changes may
	// be missed, so the next one must contain all streams.
	changed    uint64 // stamp of the newest change of an entry
	flushStamp uint64 // stamp of the newest flush
	stampFloor uint64 // stamps and tombstones may be missing up to this log index

	// excess is the memory that large cached entries need beyond the usual size; omits those in
	// changing.
	excess    Excess
	changing  []*state // entries that the current command is changing; see beginChange
	inCommand bool
	large     largeEntries
	isFrozen  bool // it is read without the lock of its machine
	// recycles means that a stream which ascend has read from the index is valid only during its
	// visit.
	recycles bool

	// replacedBytes is the size of the hot bytes and the excess of replaced entries, which the
	// cache may still keep alive (see freeReplaced).
	replacedBytes int64

	// applying points to Machine.local during Apply, if there are index tables; otherwise nil.
	applying *local
	// broken is the index error that interrupted a command or a bulk change, such as
	// Machine.update.
	broken error
}

// indexFailure is the panic value that aborts a command if the index cannot be read. Apply recovers
// it.
type indexFailure struct{ err error }

// frozen returns a read-only copy of t, which shares the stream states with t. The caller must do
// two things:
//   - Increment Machine.generation before the machine changes again. The machine then copies each
//     shared state before changing it.
//   - Call refs.release on the result when done with it, to release the index tables.
func (t *streamSet) frozen() *streamSet {
	c := *t
	c.cache, c.refs, c.applying, c.prepared = copyTree(&t.cache), t.disk.retain(), nil, nil
	c.large, c.isFrozen, c.idle = largeEntries{}, true, nil
	return &c
}

// err returns an error that wraps ErrIndex if some streams cannot be read.
func (t *streamSet) err() error {
	if t.broken != nil {
		return t.broken
	}
	return t.disk.err()
}

// check reports whether err, the error from a read of the index, is nil. During Apply it never
// returns false: it panics with an indexFailure instead, in order to abort the command.
func (t *streamSet) check(err error) bool {
	if err != nil && t.applying != nil {
		panic(indexFailure{err})
	}
	return err == nil
}

// Len returns the number of streams.
func (t *streamSet) Len() int { return t.count }

// Get returns the named stream. If the cache has no entry for the name, Get reads the index. It
// adds the result to the cache only during Apply, because at other times it may run concurrently
// with other readers.
func (t *streamSet) Get(name Name) (*state, bool) {
	s, ok := tree(&t.cache).Get(name)
	if !ok && t.disk != nil {
		if !t.isFrozen && t.index != nil && t.index.Unfetched != nil {
			t.index.Unfetched(name)
		}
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

// admit puts a stream entry that was read from the index into the cache. The cache must not have an
// entry of that name yet.
func (t *streamSet) admit(l *local, s *state) {
	t.set(s)
	if s.absent {
		return
	}
	s.media = l.media.of(s.media.contentType)
	l.surplus.watch(s)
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

// replace makes next the current state of a stream. If old is unchanged from the index (generation
// 0), it is subtracted from t.sum.
func (t *streamSet) replace(old, next *state) {
	if old.generation == 0 {
		t.sum -= old.checksum()
		t.countIdle(old, -1)
	}
	t.set(next)
}

// staleBytesPerEntry limits streamSet.replacedBytes, which no budget counts, for each entry in the
// cache. The limit grows with the cache, because freeReplaced takes time for all of it.
const staleBytesPerEntry = ordinaryBytes / 4

// freeReplaced lets the garbage collector free the replaced entries, if they exceed their limit.
// Call it after an operation that may replace many entries.
func (t *streamSet) freeReplaced() {
	if t.replacedBytes > staleBytesPerEntry*int64(tree(&t.cache).Len()) {
		dropStaleValues(&t.cache)
		t.replacedBytes = 0
	}
}

// maxTombstones limits the tombstones in the cache if the streamSet has no Index. Such a set never
// moves entries to disk, so tombstones would pile up. It therefore drops all of them once they
// outnumber the streams by more than maxTombstones.
const maxTombstones = 1024

// remove replaces a stream by a tombstone. generation is the machine's copy-on-write generation,
// and stamp is the log index of the removal.
func (t *streamSet) remove(s *state, generation uint32, stamp uint64) {
	t.replace(s, &state{generation: generation, name: s.name, absent: true, changed: stamp})
	t.count, t.changed = t.count-1, stamp
	if t.index == nil && tree(&t.cache).Len() > 2*t.count+maxTombstones {
		t.keepCached(func(s *state) bool { return !s.absent })
		t.stampFloor = stamp
	}
}

// keepCached removes from the cache each entry for which keep returns false. It builds a new tree
// from the remaining entries, because that is faster than many deletions.
func (t *streamSet) keepCached(keep func(*state) bool) {
	var kept sortedMap[Name, *state]
	t.excess, t.large.largest = Excess{}, 0
	tree(&t.cache).Scan(func(name Name, s *state) bool {
		if !keep(s) {
			t.large.forget(name)
			return true
		}
		tree(&kept).Load(name, s)
		if !s.changing {
			t.addExcess(s)
		}
		return true
	})
	t.cache, t.loadedBefore = kept, nil
}

func (t *streamSet) eachCached(visit func(*state)) {
	tree(&t.cache).Scan(func(_ Name, s *state) bool {
		if !s.absent {
			visit(s)
		}
		return true
	})
}

// scanCached is like Scan, but visits only the cached streams.
func (t *streamSet) scanCached(visit func(Name, *state) bool) {
	tree(&t.cache).Scan(func(name Name, s *state) bool { return s.absent || visit(name, s) })
}

// Scan calls visit with all streams in the order of their names, until it returns false.
func (t *streamSet) Scan(visit func(Name, *state) bool) { t.Ascend("", visit) }

// Ascend is like Scan, but starts at startName.
func (t *streamSet) Ascend(startName Name, visit func(Name, *state) bool) {
	t.ascend(startName, 0, func(s *state) bool { return s.absent || visit(s.name, s) })
}

// ascend is like Ascend, but also visits tombstones.
//
// To save time, it may skip a stream entry whose last change and last flush were both before the
// log index minIndex. Pass 0 to visit all entries.
func (t *streamSet) ascend(startName Name, minIndex uint64, visit func(*state) bool) {
	if t.disk == nil {
		t.ascendCached(startName, visit)
		return
	}
	cache, types := tree(&t.cache).Iter(), new(mediaTypes)
	cached, more := cache.Seek(startName), true
	var invalid error
	var spare *state
	// To save time, skip the tables whose rows all date from before log index minIndex.
	//
	// If a stream's newest row is in a skipped table, the merge may return an outdated row of that
	// stream from an older table. That is harmless. The outdated row also dates from before
	// minIndex, so the check of its stamp below leaves it out.
	stack := slices.DeleteFunc(slices.Clone(t.disk.stack), func(in layer) bool { return in.newest < minIndex })
	err := t.disk.merge(stack, entryKey(startName), []byte{keyEntry + 1}, func(key, value []byte, in *layer) bool {
		hidden := false
		for more && cached && string(cache.Key()) <= string(key[1:]) {
			hidden = string(cache.Key()) == string(key[1:])
			more, cached = visit(cache.Value()), cache.Next()
		}
		if stamp, _ := stampOf(value); more && !hidden && stamp >= minIndex {
			var s *state
			s, invalid = t.disk.decodeWith(Decoder{buf: value, spare: spare}, in, nameOf(key), types)
			more = invalid == nil && visit(s)
			if t.recycles {
				spare = s
			}
		}
		return more
	})
	for more = t.check(err) && t.check(invalid) && more; more && cached; cached = cache.Next() {
		more = visit(cache.Value())
	}
}

// ascendCached is like ascend, but visits only the cache.
func (t *streamSet) ascendCached(startName Name, visit func(*state) bool) {
	tree(&t.cache).Ascend(startName, func(_ Name, s *state) bool { return visit(s) })
}

// eachKeyed calls visit with each stream that has a secondary key of the given kind (see
// secondaryKeys), until visit returns false.
//
// Cached streams are visited first. Their keys in the index may be out of date, so eachKeyed calls
// hasKey to find out whether a cached stream should have such a key.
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

// eachRetained visits the streams that are forks, have forks, are soft-deleted, or are recorded as
// expired. It stops when visit returns false.
func (t *streamSet) eachRetained(visit func(*state) bool) {
	t.eachKeyed(keyRetained, (*state).isRetained, visit)
}

// scanRetained is like Scan, but reads only the streams that eachRetained visits.
func (t *streamSet) scanRetained(visit func(Name, *state) bool) {
	var cached []*state // eachRetained visits these first, and then the others, both by name
	more := true
	t.eachRetained(func(s *state) bool {
		if _, ok := t.cached(s.name); ok {
			cached = append(cached, s)
			return true
		}
		for ; more && len(cached) > 0 && cached[0].name < s.name; cached = cached[1:] {
			more = visit(cached[0].name, cached[0])
		}
		more = more && visit(s.name, s)
		return more
	})
	for ; more && len(cached) > 0; cached = cached[1:] {
		more = visit(cached[0].name, cached[0])
	}
}

// ascendRetained is like ascend, but of the streams that are not cached it reads only those that
// eachRetained visits. One that no longer is among them may be visited as a tombstone.
func (t *streamSet) ascendRetained(startName Name, visit func(*state) bool) {
	cache := tree(&t.cache).Iter()
	cached, more := cache.Seek(startName), true
	if t.disk != nil {
		err := t.disk.merge(t.disk.stack, secondaryKey(keyRetained, 0, startName), []byte{keyRetained + 1}, func(key, value []byte, _ *layer) bool {
			name, hidden := nameOf(key), false
			for more && cached && cache.Key() <= name {
				hidden = cache.Key() == name
				more, cached = visit(cache.Value()), cache.Next()
			}
			switch {
			case !more || hidden:
			case len(value) == 0:
				more = visit(&state{name: name, absent: true})
			default:
				s, err := t.disk.get(name)
				more = t.check(err) && visit(s)
			}
			return more
		})
		more = t.check(err) && more
	}
	for ; more && cached; cached = cache.Next() {
		more = visit(cache.Value())
	}
}
