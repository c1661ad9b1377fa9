package stream

import (
	"errors"
	"fmt"
	"slices"
)

// ErrOtherEntries means that a checkpoint cannot repair a damaged index. The checkpoint shows the
// streams at another point in the log than the damaged tables did, so its entries cannot replace
// the lost ones.
var ErrOtherEntries = errors.New("the checkpoint is not of the same moment as the damaged tables")

// RebuiltIndex is an index that was rebuilt from a checkpoint.
type RebuiltIndex struct {
	from, disk *layers
	refs       tableRefs // references to the tables of the new index
}

// RebuildIndex rebuilds a damaged index with the help of a checkpoint. eachEntry must call add for
// every stream entry of the checkpoint.
//
// The new index starts with the checkpoint's entries. RebuildIndex then adds the entries of the
// intact tables that were written after all damaged ones. These replace the checkpoint's entries of
// the same streams.
//
// The checkpoint may be too old or too new to stand in for the damaged tables. So RebuildIndex
// compares the checksum of the result with that of the original index, and fails with
// ErrOtherEntries if they differ.
func (s *Snapshot) RebuildIndex(eachEntry func(add func(entry []byte) error) error) (*RebuiltIndex, error) {
	t := s.streams
	if t.broken != nil || t.disk == nil {
		return nil, errors.Join(errors.New("the state has a part of a log entry"), t.broken)
	}
	m := NewMachine(t.disk.group)
	m.UseIndex(t.index)
	defer m.Release()
	set := func(s *state) error {
		s.generation = m.generation
		m.streams.set(s)
		return m.spillBatch()
	}
	err := eachEntry(func(entry []byte) error {
		e, err := DecodeEntry(entry)
		if err != nil || e.state.pending {
			// Skip pending forks: they stay in memory, and are never in the index.
			return err
		}
		return set(e.state)
	})
	if err != nil {
		return nil, err
	}
	newer := streamSet{disk: t.disk.intact()}
	newer.ascend("", 0, func(s *state) bool { return set(s) == nil })
	tree(&t.cache).Scan(func(name Name, s *state) bool {
		return s.generation == 0 || set(&state{name: name, absent: true}) == nil
	})
	last := m.BeginSpill(SpillOptions{Published: s.logIndex, Rewrite: true})
	err = errors.Join(newer.err(), last.Write())
	m.EndSpill(last)
	if err != nil {
		return nil, err
	}
	m.local.rebuild(m)
	if err := m.Err(); err != nil {
		return nil, err
	}
	if m.streams.sum != t.sum {
		return nil, fmt.Errorf("%w (group %d)", ErrOtherEntries, t.disk.group)
	}
	return &RebuiltIndex{t.disk, m.streams.disk, m.streams.disk.retain()}, nil
}

// intact returns an index with the tables of l that are newer than every damaged table. If no table
// is known to be damaged, the result has no tables.
//
// Damage is detected only when a table is read. So intact reads all stream entries of the tables
// that it is about to return. If it finds more damage, it tries again with fewer tables.
func (l *layers) intact() *layers {
	for {
		damaged := slices.IndexFunc(l.stack, func(in layer) bool { return in.Err() != nil })
		l = &layers{l.group, l.share, l.stack[:max(damaged, 0)]}
		probe := streamSet{disk: l}
		probe.ascend("", 0, func(*state) bool { return true })
		if l.err() == nil {
			return l
		}
	}
}

// UseRebuiltIndex replaces the machine's damaged index by r, and reports whether it did. It refuses
// if the machine no longer has the tables from which r was rebuilt, or if the damage has already
// aborted a command.
//
// r must have been rebuilt from a Snapshot of this machine. The machine must not have applied a
// command or written to its index (see Spill) since that Snapshot was taken.
func (m *Machine) UseRebuiltIndex(r *RebuiltIndex) bool {
	defer r.refs.release()
	if !slices.Equal(m.streams.disk.all(), r.from.stack) || m.streams.broken != nil {
		return false
	}
	m.streams.setDisk(r.disk)
	m.streams.stampFloor, m.local.scanned = m.logIndex, scanned{}
	// Entries from a checkpoint do not have the log indexes of their last change and flush.
	// object.since is a lower bound on those indexes, so it must become 0.
	for _, id := range tree(&m.objects).Keys() {
		o, _ := tree(&m.objects).Get(id)
		o.since = 0
		tree(&m.objects).Set(id, o)
	}
	return true
}
