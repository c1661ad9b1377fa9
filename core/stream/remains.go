package stream

import (
	"bytes"
	"errors"
	"slices"

	"ursula/core/stream/slot"
)

// Salvager is an optional interface of Tables, for an implementation that can read the intact parts
// of a damaged table.
type Salvager interface {
	// Salvage returns the rows in the intact blocks of the table with the given id. If correct is
	// true, it also tries to repair each damaged block, on the assumption that a single bit is
	// wrong. The rows of repaired blocks are included in the result, but may be wrong.
	Salvage(id uint64, correct bool) (*Remains, error)
}

// Remains holds the readable part of a damaged table.
type Remains struct {
	File      string
	Table     Table // the readable rows
	Gaps      []Gap // key ranges in which rows may be lost
	Corrected bool  // some rows come from a block that was repaired by flipping a bit
	// MayHave is the table's Bloom filter: it returns false for most keys that the table did not
	// have. It is nil if the filter is unavailable.
	MayHave func(key []byte) bool
}

// Gap is a range of keys in which a damaged index table may have lost rows. It covers the keys
// strictly between After and Before. If After or Before is nil, the range is open at that end.
type Gap struct{ After, Before []byte }

// mayLack reports whether the damaged table may have lost a row with the given key. r may be nil.
func (r *Remains) mayLack(key []byte) bool {
	return r != nil && slices.ContainsFunc(r.Gaps, func(g Gap) bool {
		return bytes.Compare(key, g.After) > 0 && (g.Before == nil || bytes.Compare(key, g.Before) < 0)
	}) && (r.MayHave == nil || r.MayHave(key))
}

// names converts the bounds of g from index keys to stream names. An empty name means that the
// range of names is open at that end.
//
// ok is false if g cannot contain any stream entry. A table also has keys of other kinds, such as
// those that order streams by deadline (see secondaryKeys). They sort apart from the keys of
// entries, so g can lie entirely among them.
func (g Gap) names() (after, before Name, ok bool) {
	if len(g.After) > 0 && g.After[0] > keyEntry || len(g.Before) > 0 && g.Before[0] < keyEntry {
		return "", "", false
	}
	if len(g.After) > 0 && g.After[0] == keyEntry {
		after = nameOf(g.After)
	}
	if len(g.Before) > 0 && g.Before[0] == keyEntry {
		before = nameOf(g.Before)
	}
	return after, before, true
}

// Fallback supplies the stream entries that a damaged index has lost. It takes them from another
// copy of the group's state, such as a checkpoint or another replica. That copy must have been
// built from the same Raft log.
type Fallback struct {
	// From and To are log indexes that say how recent the Fallback is. Its entries all show the
	// group's state at the same log index. That index is not known exactly, but is between From and
	// To, inclusive.
	//
	// Both fields are 0 if no such bounds are known. They must also be 0 if the Fallback may lack
	// some of the group's streams, because nonzero bounds let a Salvage conclude that a stream
	// missing from the Fallback did not exist.
	From, To uint64
	Share    slot.Share

	each func(visit func(*state) error) error
}

// NewFallback returns a Fallback that gets its stream entries from eachEntry, which must call add
// for every encoded entry.
func NewFallback(from, to uint64, share slot.Share, eachEntry func(add func(entry []byte) error) error) *Fallback {
	return &Fallback{from, to, share, func(visit func(*state) error) error {
		return eachEntry(func(entry []byte) error {
			e, err := DecodeEntry(entry)
			if err != nil {
				return err
			}
			return visit(e.state)
		})
	}}
}

// AsFallback returns a Fallback with this machine's streams, for repairing the damaged index of
// another replica. applied is the last log index that this machine has applied. This machine must
// not change afterwards.
func (m *Machine) AsFallback(applied uint64) *Fallback {
	return &Fallback{applied, applied, m.share, func(visit func(*state) error) (err error) {
		m.streams.Scan(func(_ Name, s *state) bool {
			s = s.clone(0)
			s.ticket = 0
			err = visit(s)
			return err == nil
		})
		return errors.Join(err, m.Err())
	}}
}

// damagedIndex is a view of a group's streams after damage to some of its index tables. It shows
// the stream entries that can still be read.
type damagedIndex struct {
	streams *streamSet // the streams, with each damaged table replaced by its readable rows
	remains []*Remains // for each table of the index, its readable part; nil if the table is intact
	newest  uint64     // no lost row has changed after this log index
	err     error      // an error from reading the remaining rows
}

// readDamaged reads all index tables of t, and returns a view of the rows that are still readable.
// It returns nil if all tables are intact. If correct is true, it also tries to repair each damaged
// block by flipping one bit (see Salvager).
func readDamaged(t *streamSet, correct bool) (*damagedIndex, error) {
	stack := slices.Clone(t.disk.all())
	d := &damagedIndex{remains: make([]*Remains, len(stack)), newest: t.stampFloor}
	for i := range stack {
		in := &stack[i]
		if verify(in.Table) == nil {
			continue
		}
		salvager, ok := t.index.Tables.(Salvager)
		if !ok {
			return nil, indexError(in.Err())
		}
		r, err := salvager.Salvage(in.ID(), correct)
		if err != nil {
			return nil, err
		}
		d.remains[i], d.newest, in.Table = r, max(d.newest, in.newest), r.Table
		if d.streams == nil {
			d.streams = &streamSet{cache: copyTree(&t.cache), disk: &layers{t.disk.group, t.disk.share, stack}, stampFloor: t.stampFloor}
		}
	}
	if d.streams == nil {
		return nil, nil
	}
	return d, nil
}

// verify reads all blocks of a table. It also looks up one key, because a scan does not read the
// table's Bloom filter.
func verify(t Table) error {
	rows := t.Scan(nil, nil)
	key, _, more := rows.Next()
	if more {
		_, _, _ = t.Get(bytes.Clone(key)) // Close returns the error
	}
	for more {
		_, _, more = rows.Next()
	}
	return rows.Close()
}

// corrected reports whether any readable row comes from a block that was repaired by flipping a
// bit. Such a row may be wrong.
func (d *damagedIndex) corrected() bool {
	return slices.ContainsFunc(d.remains, func(r *Remains) bool { return r != nil && r.Corrected })
}

// mayLack reports whether the newest entry of the named stream may have been in a damaged part of
// the index, and so may be lost.
//
// Reference rows count as lost with their source. Its substitute counts the rows of its own moment,
// which the intact rows may predate.
func (d *damagedIndex) mayLack(name Name) bool {
	if source, _, ok := name.cutRefRow(); ok && d.mayLack(source) {
		return true
	}
	key := entryKey(name)
	first := slices.IndexFunc(d.remains, func(r *Remains) bool { return r.mayLack(key) })
	if _, cached := tree(&d.streams.cache).Get(name); cached || first < 0 || d.streams.disk.hides(&d.streams.disk.stack[first], name) {
		return false
	}
	for _, newer := range d.streams.disk.stack[:first] {
		_, found, err := newer.Get(key)
		if err != nil {
			d.err = indexError(err)
		}
		if found {
			return false
		}
	}
	return true
}

// rebuild gives m a new index with the readable rows of the damaged one. If a stream's newest entry
// may be lost, there are two possible substitutes: its entry in an older table, and its entry in
// the Fallback f. rebuild takes the newer of the two. f may be nil.
func (d *damagedIndex) rebuild(m *Machine, f *Fallback) error {
	fresh := NewMachine(m.Group())
	defer fresh.Release()
	fresh.UseIndex(m.streams.index)
	set := func(s *state) error {
		s.generation = fresh.generation
		fresh.streams.set(s)
		return fresh.spillBatch()
	}
	rows := streamSet{disk: d.streams.disk}
	rows.ascend("", 0, func(s *state) bool {
		return s.absent || f != nil && d.mayLack(s.name) && !d.newerThan(f, s) || set(s) == nil
	})
	var failed error
	if f != nil {
		failed = f.each(func(s *state) error {
			if s.pending || !m.share.HasKey(s.name.Affinity()) || !d.mayLack(s.name) {
				return nil
			}
			older, err := d.streams.disk.get(s.name)
			if err != nil || d.newerThan(f, older) {
				return err
			}
			return set(s)
		})
	}
	last := fresh.BeginSpill(SpillOptions{})
	err := errors.Join(failed, d.err, rows.err(), last.Write())
	fresh.EndSpill(last)
	if err != nil {
		return err
	}
	m.streams.cache, m.streams.large = copyTree(&d.streams.cache), largeEntries{}
	m.streams.setDisk(fresh.streams.disk)
	// If f is another replica, it can supply streams with unflushed bytes, which stay in memory.
	fresh.streams.eachCached(func(s *state) {
		s.generation = m.generation
		m.streams.set(s)
	})
	m.local.rebuild(m)
	return m.Err()
}

// newerThan reports whether s is a better substitute for a lost stream entry than the entry in the
// Fallback f. s comes from the readable part of the damaged index, and is better if it may have
// changed after log index f.From. If the age of f is unknown (f.From is 0), s is better unless it
// is a tombstone.
func (d *damagedIndex) newerThan(f *Fallback, s *state) bool {
	if s.absent {
		return f.From != 0 && s.changed > f.From
	}
	stamp := max(s.changed, s.flushStamp)
	if stamp == 0 {
		stamp = d.streams.stampFloor
	}
	return f.From == 0 || stamp > f.From
}
