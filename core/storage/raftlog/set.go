// Package raftlog keeps the Raft logs and the stable values of all groups of a
// node, over one journal. A Log serves one group to hashicorp/raft as its
// LogStore, StableStore and MonotonicLogStore.
//
// In memory a log takes 24 bytes for each entry: its term and its position in the journal. Replay
// rebuilds the positions. The last few entries of each log are cached, up to 8 MiB for all
// logs. Other entries are read from the journal's files.
//
// Invariants:
//   - The entries of a log have consecutive indexes.
//   - A method that changes something returns when the change is on disk; only
//     then do readers see it.
//   - The live records are a log's entries and the newest value of each stable key. Truncation and
//     compaction records are released as soon as they are written: the journal removes segments in
//     order, so they outlast the entries that they delete.
//   - MoveForward copies live records from old segments to the head, marked as moved. A moved entry
//     replaces its older copy and truncates nothing.
//
// The package knows nothing of streams, nor of when a group should snapshot.
package raftlog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/formats"
	"ursula/core/storage/journal"
	"ursula/core/storage/vfs"
)

// Set is the logs of all groups of a node. Group g appends to the journal's
// writer g modulo the number of shards, which may differ from one Open to the
// next. All methods may be called concurrently.
type Set struct {
	journal *journal.Journal
	shards  int
	copied  atomic.Int64 // bytes that MoveForward has copied

	mu   sync.Mutex
	logs map[uint32]*Log
}

// Open opens the journal and rebuilds the log of every group in it. It returns the errors of
// journal.Open.
func Open(o journal.Options) (*Set, error) {
	s := &Set{shards: o.Shards, logs: make(map[uint32]*Log)}
	j, err := journal.Open(o, func(r journal.Record, p journal.Position) ([]journal.Position, error) {
		obsolete, err := s.log(r.Group).replay(r, p)
		if err != nil && r.Kind == kindEntry { // a segment is missing
			err = fmt.Errorf("%w: %s", err, formats.Remedy)
		}
		return obsolete, err
	})
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	s.journal = j
	for _, l := range s.logs {
		if err := l.index.endReplay(); err != nil {
			j.Close()
			return nil, fmt.Errorf("wal: group %d: %w: %s", l.group, err, formats.Remedy)
		}
		s.attach(l)
	}
	return s, nil
}

// Log returns the log of a group. It is empty if the journal has no records of the group.
// The same group always gives the same Log.
func (s *Set) Log(group uint32) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.log(group)
	if l.writer == nil {
		s.attach(l)
	}
	return l
}

func (s *Set) log(group uint32) *Log {
	l := s.logs[group]
	if l == nil {
		l = &Log{set: s, group: group, stable: make(values)}
		s.logs[group] = l
		s.shareCache(l)
	}
	return l
}

// shareCache gives a new log its share of cacheBytes, and reduces those of the others if necessary.
func (s *Set) shareCache(added *Log) {
	n := len(s.logs)
	added.resizeCache(cacheShare(n))
	if n > 1 && cacheShare(n) < cacheShare(n-1) {
		for _, l := range s.logs {
			l.resizeCache(cacheShare(n))
		}
	}
}

func (s *Set) attach(l *Log) {
	l.writer = s.journal.Writer(int(l.group) % s.shards)
}

// Groups lists the groups that have a log, sorted.
func (s *Set) Groups() []uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.logs))
}

// Segments lists the journal's segments, oldest first.
func (s *Set) Segments() []journal.SegmentInfo { return s.journal.Segments() }

// Ends is journal.Journal.Ends.
func (s *Set) Ends() map[uint64]int64 { return s.journal.Ends() }

// Short reports whether the last attempt to create a segment found the disk full.
func (s *Set) Short() bool { return s.journal.Short() }

// Held returns the journal's bytes on disk, and the bytes of its live records.
func (s *Set) Held() (disk, live int64) { return s.journal.Held() }

// Entries returns the number of entries in all logs.
func (s *Set) Entries() (n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.logs {
		l.mu.RLock()
		n += int64(len(l.index.positions))
		l.mu.RUnlock()
	}
	return n
}

// Written returns how many bytes were appended since Open, and how many MoveForward copied beside
// them.
func (s *Set) Written() (appended, copied int64) {
	copied = s.copied.Load()
	return int64(s.journal.Stats().Bytes) - copied, copied
}

// Stats returns the journal's counts.
func (s *Set) Stats() journal.Stats { return s.journal.Stats() }

// Close closes the journal after the current appends. Call it once, after all users of the
// logs have ended.
func (s *Set) Close() error { return s.journal.Close() }

// ReadOnly is the logs in a journal that is read without being changed.
type ReadOnly struct {
	set *Set

	// Damage says why the logs may lack entries that the node had stored. It is nil for an
	// intact journal.
	Damage error
}

// OpenReadOnly rebuilds the logs of a journal that no process has open. A damaged journal is read
// up to the damage.
func OpenReadOnly(files vfs.FS, dir string) (*ReadOnly, error) {
	s := &Set{logs: make(map[uint32]*Log)}
	j, err := journal.OpenReadOnly(files, dir, func(r journal.Record, p journal.Position) ([]journal.Position, error) {
		obsolete, err := s.log(r.Group).replay(r, p)
		if err != nil && r.Kind == kindEntry {
			// The entry does not continue its log, so a segment is missing.
			err = &journal.CorruptionError{File: dir, Offset: int64(p.Offset), Err: err}
		}
		return obsolete, err
	})
	if j == nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	s.journal = j
	r := &ReadOnly{set: s, Damage: err}
	for _, group := range s.Groups() {
		if err := s.logs[group].index.endReplay(); err != nil {
			// The entries before the gap stay readable.
			r.Damage = errors.Join(r.Damage, fmt.Errorf("wal: group %d: %w", group, err))
		}
	}
	return r, nil
}

// Log returns the entries of a group, to be read only. It is empty for a group that the journal
// does not know.
func (r *ReadOnly) Log(group uint32) raft.LogStore { return r.set.log(group) }

// Groups is like Set.Groups.
func (r *ReadOnly) Groups() []uint32 { return r.set.Groups() }

// Close closes the journal's files.
func (r *ReadOnly) Close() error { return r.set.Close() }

// Rewrite copies all live records to new segments and removes the old ones. Afterwards no file has
// an entry that was deleted from its log before the call. The logs can be used meanwhile.
func (s *Set) Rewrite() error {
	if err := s.journal.Roll(); err != nil {
		return fmt.Errorf("wal: begin new segments: %w", err)
	}
	old := slices.DeleteFunc(s.Segments(), func(s journal.SegmentInfo) bool { return !s.Closed })
	for _, group := range s.Groups() {
		l := s.Log(group)
		if _, err := l.MoveForward(l.Head()); err != nil {
			return err
		}
	}
	if err := s.journal.Reclaim(); err != nil {
		return fmt.Errorf("wal: remove old segments: %w", err)
	}
	for _, left := range s.Segments() {
		if slices.ContainsFunc(old, func(s journal.SegmentInfo) bool { return s.Number == left.Number }) {
			return fmt.Errorf("wal: segment %d is still in use", left.Number)
		}
	}
	return nil
}
