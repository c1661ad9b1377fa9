package raftlog

import (
	"fmt"
	"maps"

	"github.com/hashicorp/raft"

	"ursula/core/storage/journal"
	"ursula/core/storage/vfs"
)

// Intact is the entries in all intact frames of a damaged journal. Its logs may have gaps.
//
// It is only for the journal of a standalone node, which never overwrites an entry. In a cluster,
// skipping a damaged frame could resurrect the entries that it overwrote.
type Intact struct {
	set     *Set
	entries map[uint32]map[uint64]journal.Position // by group and index
}

// OpenIntact reads a journal that no process has open, without changing it.
func OpenIntact(files vfs.FS, dir string) (_ *Intact, err error) {
	in := &Intact{set: &Set{logs: make(map[uint32]*Log)}, entries: make(map[uint32]map[uint64]journal.Position)}
	in.set.journal, err = journal.OpenIntact(files, dir, in.replay)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	return in, nil
}

func (in *Intact) replay(r journal.Record, p journal.Position) (_ []journal.Position, err error) {
	if in.entries[r.Group] == nil {
		in.entries[r.Group] = make(map[uint64]journal.Position)
	}
	var index uint64
	switch entries := in.entries[r.Group]; r.Kind {
	case kindEntry, kindMoved:
		if index, err = entryIndex(r.Payload); err == nil {
			entries[index] = p
		}
	case kindTruncate, kindCompact:
		if index, err = decodeIndex(r.Payload); err == nil {
			maps.DeleteFunc(entries, func(i uint64, _ journal.Position) bool { return i < index == (r.Kind == kindCompact) })
		}
	}
	return nil, err
}

// Log returns the entries of a group, to be read only.
func (in *Intact) Log(group uint32) raft.LogStore {
	return sparseLog{in.set.log(group), in.entries[group]}
}

// Close closes the journal's files.
func (in *Intact) Close() error { return in.set.Close() }

// sparseLog is a log with gaps. Its FirstIndex is 0, so that a missing entry says nothing about the
// others.
type sparseLog struct {
	*Log
	entries map[uint64]journal.Position
}

// LastIndex implements raft.LogStore.
func (l sparseLog) LastIndex() (last uint64, _ error) {
	for index := range l.entries {
		last = max(last, index)
	}
	return last, nil
}

// GetLog implements raft.LogStore.
func (l sparseLog) GetLog(index uint64, e *raft.Log) error {
	p, ok := l.entries[index]
	if !ok {
		return raft.ErrLogNotFound
	}
	r, err := l.set.journal.ReadAt(p, nil)
	if err != nil {
		return fmt.Errorf("wal: group %d: entry %d: %w", l.group, index, err)
	}
	return decodeEntry(r.Payload, e)
}
