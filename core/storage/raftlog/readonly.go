package raftlog

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/core/storage/journal"
	"ursula/core/storage/vfs"
)

// ReadOnly is the logs in a journal that is read without being changed.
type ReadOnly struct {
	set *Set

	// Damage says why the logs may lack entries that the node had stored. It is nil for an
	// intact journal.
	Damage error
}

// OpenReadOnly rebuilds the logs of a journal that no process has open. A damaged journal is read up
// to the damage.
func OpenReadOnly(files vfs.FS, dir string) (*ReadOnly, error) {
	s := &Set{logs: make(map[uint32]*Log)}
	j, err := journal.OpenReadOnly(files, dir, func(r journal.Record, p journal.Position) ([]journal.Position, error) {
		return s.log(r.Group).replay(r, p)
	})
	if j == nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	s.journal = j
	r := &ReadOnly{set: s, Damage: err}
	for _, group := range s.Groups() {
		if err := s.logs[group].index.endReplay(); err != nil { // the entries before the gap stay readable
			r.Damage = errors.Join(r.Damage, fmt.Errorf("wal: group %d: %w", group, err))
		}
	}
	return r, nil
}

// Log returns the entries of a group, to be read only. It is empty for a group that the journal
// does not know.
func (r *ReadOnly) Log(group uint32) raft.LogStore { return r.set.log(group) }

// Close closes the journal's files.
func (r *ReadOnly) Close() error { return r.set.Close() }
