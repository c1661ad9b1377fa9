package stream

import (
	"bytes"
	"container/heap"
	"math"
	"slices"
)

// Spill moves the idle entries of a group from the cache to the index. Machine.BeginSpill prepares
// it, Write does the I/O while the machine applies further commands, and Machine.EndSpill installs
// the result. A machine has at most one spill at a time.
type Spill struct {
	tableWriter
	owner *Machine
	from  *streamSet
	bulk  bool // many more spills follow; see bulkTables
	// skipOldEntries means that no cached entry replaces one that has secondary keys, so the old
	// entries need not be read.
	skipOldEntries bool

	idle    []idleEntry // sorted by name
	written bool
	next    *layers
	created tableRefs // reference to the new table
}

// tableWriter writes the new table of a Spill or a Merge.
type tableWriter struct {
	SpillOptions
	index      *Index
	disk       *layers // the index tables when the work began
	group      uint32
	stampFloor uint64 // stamp of the newest tombstone that was dropped
}

func (m *Machine) newTableWriter(o SpillOptions) tableWriter {
	return tableWriter{SpillOptions: o, index: m.streams.index, disk: m.streams.disk, group: m.Group()}
}

// SpillOptions configure a Spill or a Merge.
type SpillOptions struct {
	// Published is a log index. The group's latest checkpoint includes all changes up to that
	// index. The spill keeps the tombstones of streams that were deleted later, because the next
	// checkpoint must still record those deletions.
	Published uint64
	// If Rewrite is true, the spill replaces all index tables. No data of removed streams, and no
	// outdated entries, then remain in the index.
	Rewrite bool
	// MaxMergeBytes limits the disk space that the spill needs. A spill merges its own rows and the
	// newest existing tables into one new table, so for a time the merged tables are on disk twice.
	// Their total size may be at most MaxMergeBytes bytes. There is no limit if MaxMergeBytes is 0
	// or Rewrite is set.
	MaxMergeBytes int64
	// If Leave is a table of the index, a spill merges neither it nor any older one. With Rewrite
	// it then only hides their outdated entries, and a Merge with Rewrite removes them.
	Leave Table
	// If KeepAbove is not 0, a spill leaves entries of more bytes in the cache too (see
	// LargeEntry).
	KeepAbove int
}

// idleEntry is the entry that an idle stream had in the cache when a spill began. EndSpill drops
// the entry from the cache, unless the stream has changed since then.
type idleEntry struct {
	*state
	sum uint64 // the checksum to add to streamSet.sum
}

// mustStayCached reports whether a stream cannot be spilled, because it is a pending fork or has
// unflushed bytes.
func (s *state) mustStayCached() bool { return !s.absent && (s.pending || s.unflushed() > 0) }

// UseIndex sets the machine's stream index, which may be nil. The machine must have no streams yet.
func (m *Machine) UseIndex(index *Index) { m.streams.index = index }

// Err returns an error that wraps ErrIndex if the index is damaged. Existing streams may then
// appear to be missing. A command that reads a damaged table fails, and the machine then refuses
// all further commands.
func (m *Machine) Err() error { return m.streams.err() }

// Cached returns the number of stream entries in memory. pinned is how many of those entries must
// stay in memory, because their streams have unflushed bytes or are pending forks. (Despite its
// name, this result is unrelated to Machine.Pin.)
func (m *Machine) Cached() (entries, pinned int) {
	entries = tree(&m.streams.cache).Len()
	return entries, min(len(m.local.dirty.entries)-m.local.dirty.dead+tree(&m.pending).Len(), entries)
}

// HasTables reports whether the machine has index tables. If it has none, all its stream entries
// are in memory.
func (m *Machine) HasTables() bool { return m.streams.disk != nil }

// EachTable calls visit for each table of the index. rows estimates how many of the table's rows
// belong to this group. After a split, a table can also hold rows of other groups.
func (m *Machine) EachTable(visit func(t Table, rows int)) {
	for _, in := range m.streams.disk.all() {
		visit(in.Table, in.rows)
	}
}

// NewestTable returns the newest table of the index. The machine must have one.
func (m *Machine) NewestTable() Table { return m.streams.disk.stack[0].Table }

// BeginSpill prepares a Spill, which moves the entries of all idle streams to the index. BeginSpill
// itself takes constant time. The machine must have an index.
func (m *Machine) BeginSpill(o SpillOptions) *Spill {
	m.generation++
	return &Spill{tableWriter: m.newTableWriter(o), owner: m, from: m.streams.frozen()}
}

type row struct{ key, value []byte }

// Write writes a new index table with the changed stream entries, merged with the newest existing
// tables.
func (p *Spill) Write() error {
	if err := p.from.err(); err != nil {
		return err
	}
	rows, err := p.changes()
	if err != nil {
		return err
	}
	stack := p.from.disk.all()
	n, total := p.toMerge(stack, len(rows))
	kept := stack[n:]
	if total > 0 {
		merged, err := p.merge(rows, stack[:n], total, len(kept) == 0, func() error { return nil })
		if err != nil {
			return err
		}
		p.created = tableRefs{merged.Table}
		if merged.rows > 0 {
			kept = append([]layer{merged}, kept...)
		}
	}
	p.written = true
	if len(kept) > 0 {
		p.next = &layers{group: p.group, stack: slices.Clone(kept)}
		if p.from.disk != nil {
			p.next.share = p.from.disk.share
		}
	}
	return nil
}

// mergeRatio decides which tables a spill merges into its new table. The spill starts with its own
// rows, and adds existing tables from newest to oldest. It stops before the first table that has
// more than mergeRatio times the number of rows collected so far.
//
// Table sizes thus grow geometrically. So the number of tables is logarithmic in the number of
// streams, and so is the number of times that an entry is rewritten.
const mergeRatio = 2

// bulkTables is how many existing tables a spill of bulk work merges at once, or else none. That
// leaves about twice as many tables, but writes each entry little more than half as often. Later
// spills and merges make up for it.
const bulkTables = 3

// toMergeInBulk is toMerge for bulk work.
func toMergeInBulk(stack []layer, rows int) (n, total int) {
	total = rows
	for n+bulkTables <= len(stack) && stack[n+bulkTables-1].rows <= mergeRatio*total {
		for range bulkTables {
			n, total = n+1, total+stack[n].rows
		}
	}
	return n, total
}

// toMerge returns how many of the newest tables the spill merges with its own rows, and how many
// rows that makes.
func (p *Spill) toMerge(stack []layer, rows int) (n, total int) {
	if p.bulk {
		return toMergeInBulk(stack, rows)
	}
	total = rows
	for size := int64(0); n < len(stack) && stack[n].Table != p.Leave; n++ {
		size += stack[n].Size()
		if !p.Rewrite && (stack[n].rows > mergeRatio*total || p.MaxMergeBytes != 0 && size > p.MaxMergeBytes) {
			break
		}
		total += stack[n].rows
	}
	return n, total
}

// changes finds the cached entries of idle streams, and saves them in p.idle. It returns the rows
// that the spill must write to bring the index up to date, sorted by key.
func (p *Spill) changes() (rows []row, err error) {
	old := oldKeys{disk: p.from.disk}
	if p.bulk && !p.skipOldEntries {
		if err := old.readAhead(p.from); err != nil {
			return nil, err
		}
	}
	tree(&p.from.cache).Scan(func(_ Name, s *state) bool {
		next := s
		switch {
		case s.generation == 0:
			p.idle = append(p.idle, idleEntry{s, 0})
			return true
		case !s.mustStayCached():
			p.idle = append(p.idle, idleEntry{s, s.checksum()})
		case p.Rewrite:
			// Drop the outdated row; the current version stays in the cache.
			next = &state{name: s.name, absent: true}
		default:
			return true
		}
		var outdated [][]byte
		if !p.skipOldEntries {
			outdated, err = old.of(s.name)
		}
		if err == nil {
			rows = appendChange(rows, outdated, next)
		}
		return err == nil
	})
	slices.SortFunc(rows, func(a, b row) int { return bytes.Compare(a.key, b.key) })
	return rows, err
}

// appendChange appends the index rows that replace the old version of a stream entry by the next
// one: the entry itself, its secondary keys, and tombstones for those of the old version that it no
// longer has.
func appendChange(rows []row, old [][]byte, next *state) []row {
	rows = append(rows, row{entryKey(next.name), next.appendRow(make([]byte, 0, 128+len(next.name)))})
	keys := next.secondaryKeys()
	for _, key := range keys {
		rows = append(rows, row{key, []byte{1}})
	}
	for _, key := range old {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			rows = append(rows, row{key, nil})
		}
	}
	return rows
}

// merge writes one new table that combines the given rows with the rows of the tables in stack. If
// a key is in both, the given row wins. total is an upper bound on the number of rows.
//
// oldest is true if the new table will be the oldest one in the index. Its tombstones then have no
// older rows to hide, so merge drops them, except those from after log index p.Published. The next
// checkpoint must still record those deletions.
//
// It stops at the first error of proceed.
func (p *tableWriter) merge(rows []row, stack []layer, total int, oldest bool, proceed func() error) (merged layer, err error) {
	merged.group = p.group
	merged.Table, err = p.index.Tables.Write(total, func(add func(key, value []byte) error) (err error) {
		write := func(key, value []byte) {
			stamp, absent := uint64(0), len(value) == 0
			if key[0] == keyEntry {
				stamp, absent = stampOf(value)
			}
			switch {
			case err != nil:
			case absent && oldest && stamp <= p.Published:
				p.stampFloor = max(p.stampFloor, stamp)
			default:
				merged.rows, merged.newest, err = merged.rows+1, max(merged.newest, stamp), add(key, value)
			}
		}
		failed := p.disk.merge(stack, nil, nil, func(key, value []byte, in *layer) bool {
			err = proceed()
			hidden := false
			for ; len(rows) > 0 && bytes.Compare(rows[0].key, key) <= 0; rows = rows[1:] {
				hidden = bytes.Equal(rows[0].key, key)
				write(rows[0].key, rows[0].value)
			}
			if err == nil && !hidden && key[0] == keyEntry && in.group != p.group {
				var s *state
				if s, err = p.disk.decode(in, nameOf(key), value, nil); err == nil {
					value = s.appendRow(nil)
				}
			}
			if !hidden {
				write(key, value)
			}
			return err == nil
		})
		if failed != nil {
			return failed
		}
		for _, r := range rows {
			write(r.key, r.value)
		}
		return err
	})
	return merged, err
}

// EndSpill completes a spill, and reports whether it has installed a new index.
//   - If Spill.Write has succeeded, EndSpill installs the new index. It drops the spilled entries
//     from the cache, except those that have changed since the spill began.
//   - If Spill.Write has failed, EndSpill keeps the old index. It drops only those cached entries
//     that the old index already has in identical form.
//
// Like Apply, it must not run concurrently with any other method.
func (m *Machine) EndSpill(p *Spill) bool {
	defer p.from.refs.release()
	defer p.created.release()
	t, l := &m.streams, &m.local
	if m != p.owner || t.disk != p.from.disk || t.stampFloor != p.from.stampFloor {
		// The state was replaced, split or repaired.
		return false
	}
	idle := p.idle
	var large []*LargeEntry
	t.keepCached(func(s *state) bool {
		if !p.written {
			return s.generation != 0
		}
		for len(idle) > 0 && idle[0].name < s.name {
			idle = idle[1:]
		}
		if len(idle) == 0 || idle[0].state != s {
			return true
		}
		t.sum += idle[0].sum
		if s.generation != 0 {
			t.countIdle(s, 1)
		}
		l.memory -= int64(s.hot.Size())
		if p.KeepAbove > 0 {
			if e := t.large.afterSpill(s, p.KeepAbove); e != nil {
				large = append(large, e)
			}
		}
		return false
	})
	t.restore(large)
	if p.written {
		t.setDisk(p.next)
		t.stampFloor = max(t.stampFloor, p.stampFloor)
	} else if t.disk != nil {
		// A read of the index that Machine.FetchDue has prepared may be in progress. It assumes
		// that the entries dropped above are still cached. Machine.Admit rejects its result if the
		// pointer t.disk has changed.
		t.disk = new(*t.disk)
	}
	l.scanned = scanned{}
	m.sweepQueues()
	return p.written
}

// sweepQueues removes the streams that have left the cache from the queues of eviction and expiry.
func (m *Machine) sweepQueues() {
	l := &m.local
	l.cached.sweep(m.isCached)
	l.deadlines.sweep(func(e deadline) bool { return m.deadlineStream(e) != nil })
	heap.Init(&l.deadlines)
}

// DropTombstones drops the cached tombstones that no checkpoint needs any more: those of streams
// that were removed at or before the given log index (see SpillOptions.Published). Do not call it
// while a spill is in progress.
//
// It does nothing if the machine has index tables, because a tombstone may then be needed to hide a
// row in a table. Use a Spill with Rewrite in that case.
func (m *Machine) DropTombstones(published uint64) {
	if t := &m.streams; t.disk == nil {
		t.keepCached(func(s *state) bool {
			dropped := s.absent && s.changed <= published
			if dropped {
				t.stampFloor = max(t.stampFloor, s.changed)
			}
			return !dropped
		})
	}
}

// spillBatch keeps the cache small during bulk work, such as reading a snapshot. It spills
// synchronously in two cases:
//   - The cache has grown by more than Index.Batch entries since spillBatch last spilled.
//   - The entries of idle streams are so large that they exceed their memory budget (see
//     ExcessLimit). An entry can be large because its stream has many producers, for example.
//
// The caller must have exclusive use of the machine. If the spill fails, Machine.Err returns the
// error from then on.
func (m *Machine) spillBatch() error {
	t := &m.streams
	if !m.hasFullBatch() {
		return t.broken
	}
	p := m.BeginSpill(SpillOptions{Published: math.MaxUint64})
	p.bulk, p.skipOldEntries = true, !t.mayOutdateSecondaryKeys()
	err := p.Write()
	m.EndSpill(p)
	if err != nil {
		t.broken = err
		return err
	}
	m.local.unspilled = tree(&t.cache).Len()
	return nil
}

// hasFullBatch reports whether bulk work must move its idle streams to the index (see spillBatch).
func (m *Machine) hasFullBatch() bool {
	t := &m.streams
	return t.index != nil && (tree(&t.cache).Len() > m.local.unspilled+t.index.Batch || t.excess.Idle > ExcessLimit(t.index.Batch))
}

// mayOutdateSecondaryKeys reports whether a cached entry may replace one that has secondary keys in
// the index. That is not so while streams are loaded in the order of their names, or if the index
// has no such keys.
func (t *streamSet) mayOutdateSecondaryKeys() bool {
	has := func(from, to []byte) (found bool) {
		err := t.disk.merge(t.disk.all(), from, to, func(_, _ []byte, _ *layer) bool { found = true; return false })
		return found || err != nil
	}
	first, _, _ := tree(&t.cache).Min()
	begin, end := []byte{keyEntry}, []byte{keyEntry + 1}
	return has(entryKey(first), end) && (has(nil, begin) || has(end, []byte{math.MaxUint8}))
}

// update calls the change function for each stream that the selects function matches, and spills as
// needed to keep the cache small. The change function may also modify or remove other streams. The
// caller must have exclusive use of the machine, and must check Err afterwards.
func (m *Machine) update(selects func(*state) bool, change func(*state)) {
	m.updateAmong((*streamSet).Scan, selects, change)
}

// updateAmong is update for the streams that scan visits. selects sees them as they were when it
// was called.
func (m *Machine) updateAmong(scan func(*streamSet, func(Name, *state) bool), selects func(*state) bool, change func(*state)) {
	m.generation++
	before := m.streams.frozen()
	defer before.refs.release()
	scan(before, func(name Name, s *state) bool {
		if !selects(s) {
			return true
		}
		if present, ok := m.streams.Get(name); ok {
			change(m.mutable(present))
		}
		return m.spillBatch() == nil
	})
	if err := before.err(); err != nil {
		// Record the error in m: after a spill, m may no longer have the damaged table.
		m.streams.broken = err
	}
}
