package stream

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// bulkIndex writes a whole index from entries in the order of their names. Unlike a series of
// spills, it writes each entry once. The entries go to one table, and their secondary keys, which
// arrive in another order, are sorted in tables of their own.
type bulkIndex struct {
	tableWriter
	add     func(key, value []byte) error // adds a row to the table of entries
	entries layer
	sum     uint64         // see streamSet.sum
	totals  *restoreTotals // see streamSet.idle
	key     []byte         // key of the last entry
	value   []byte

	keyTables []layer // newest first
	keys      []row   // rows not yet in keyTables
	keyBytes  int     // memory used by keys
}

const (
	// keyBytesPerEntry is the memory for secondary keys that each unit of Index.Batch allows.
	keyBytesPerEntry = 512
	// rowOverhead is about the memory of a row without its key.
	rowOverhead = 64
)

// replaceIndex gives the machine a new index with the idle streams that fill puts, in the order of
// their names. streams estimates their number, or is UnknownRows. The cache stays as it is, and
// must not keep an unchanged entry of the old index. After an error the machine still has that
// index.
func (m *Machine) replaceIndex(streams int, fill func(put func(*state) error) error) error {
	t, b := &m.streams, &bulkIndex{tableWriter: m.newTableWriter(SpillOptions{})}
	if t.idle != nil {
		b.totals = newRestoreTotals(m.time)
	}
	defer func() { releaseLayers(b.keyTables) }()
	var failed error // error from fill, which is not the table's fault
	table, err := t.index.Tables.Write(streams, func(add func(key, value []byte) error) error {
		b.add = add
		if failed = fill(b.put); failed != nil {
			return failed
		}
		return b.writeKeys()
	})
	if err != nil {
		return cmp.Or(failed, err)
	}
	defer table.Release()
	var disk *layers
	if b.entries.rows > 0 {
		b.entries.Table, b.entries.group = table, b.group
		disk = &layers{b.group, m.share, slices.Concat(b.keyTables, []layer{b.entries})}
	}
	t.dropPreparation()
	t.setDisk(disk)
	t.sum, t.idle, m.local.scanned = b.sum, b.totals, scanned{}
	return nil
}

func (b *bulkIndex) put(s *state) error {
	if len(b.key) > 0 && string(b.key[1:]) >= string(s.name) {
		return fmt.Errorf("%w: the entry of %q follows that of %q", ErrCodec, s.name, b.key[1:])
	}
	b.key, b.value = append(append(b.key[:0], keyEntry), s.name...), s.appendRow(b.value[:0])
	d := Decoder{buf: b.value}
	b.entries.rows, b.entries.newest = b.entries.rows+1, max(b.entries.newest, d.Uvarint(), d.Uvarint())
	b.sum += xxhash.Sum64(d.buf) // state.checksum, without encoding the entry again
	if b.totals != nil {
		b.totals.count(s, 1)
	}
	if b.index.Progress != nil && b.entries.rows%max(b.index.Batch, 1) == 0 {
		b.index.Progress(b.group, b.entries.rows)
	}
	for _, key := range s.secondaryKeys() {
		b.keys, b.keyBytes = append(b.keys, row{key, []byte{1}}), b.keyBytes+len(key)+rowOverhead
	}
	if b.keyBytes > b.index.Batch*keyBytesPerEntry {
		if err := b.writeKeys(); err != nil {
			return err
		}
	}
	return b.add(b.key, b.value)
}

// writeKeys moves the collected keys to a table, which it merges with others as a spill would.
func (b *bulkIndex) writeKeys() error {
	if len(b.keys) == 0 {
		return nil
	}
	slices.SortFunc(b.keys, func(a, b row) int { return bytes.Compare(a.key, b.key) })
	n, total := toMergeInBulk(b.keyTables, len(b.keys))
	merged, err := b.merge(b.keys, b.keyTables[:n], total, false, func() error { return nil })
	if err != nil {
		return err
	}
	releaseLayers(b.keyTables[:n])
	b.keyTables, b.keys, b.keyBytes = slices.Replace(b.keyTables, 0, n, merged), b.keys[:0], 0
	return nil
}

func releaseLayers(stack []layer) {
	for _, in := range stack {
		in.Release()
	}
}

// updateAll is like update, for a change of most streams: it writes a new index in one pass. change
// may modify only the stream that it is given, must not keep it, and must leave an idle stream
// idle.
func (m *Machine) updateAll(selects func(*state) bool, change func(*state)) {
	t, l := &m.streams, &m.local
	if t.disk == nil {
		m.update(selects, change)
		return
	}
	m.generation++
	before := t.frozen()
	defer before.refs.release()
	before.recycles = true
	err := m.replaceIndex(t.count, func(put func(*state) error) (err error) {
		before.ascend("", 0, func(s *state) bool {
			switch {
			case s.absent:
				t.stampFloor = max(t.stampFloor, s.changed) // the new index has no tombstones
			case s.mustStayCached():
				if selects(s) {
					change(m.mutable(s))
				}
			default:
				if selects(s) {
					if _, shared := before.cached(s.name); shared {
						s = s.clone(m.generation)
					}
					s.changed, t.changed = m.logIndex, m.logIndex
					change(s)
				}
				err = put(s)
			}
			return err == nil
		})
		return cmp.Or(err, before.err())
	})
	if err != nil {
		t.broken = err
		return
	}
	t.keepCached(func(s *state) bool {
		if !s.mustStayCached() {
			l.memory -= int64(s.hot.Size())
		}
		return s.mustStayCached()
	})
	l.unspilled = tree(&t.cache).Len()
	m.sweepQueues()
}
