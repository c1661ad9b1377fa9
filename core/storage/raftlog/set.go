package raftlog

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/storage/journal"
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
		return s.log(r.Group).replay(r, p)
	})
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	s.journal = j
	for _, l := range s.logs {
		if err := l.index.endReplay(); err != nil {
			j.Close()
			return nil, fmt.Errorf("wal: group %d: %w", l.group, err)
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
	}
	return l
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

// Short reports whether the disk had no room for a segment at the last attempt to make one.
func (s *Set) Short() bool { return s.journal.Short() }

// Held returns the journal's bytes on disk, and the bytes of its live records.
func (s *Set) Held() (disk, live int64) { return s.journal.Held() }

// Written returns how many bytes were appended since Open, and how many MoveForward copied beside them.
func (s *Set) Written() (appended, copied int64) {
	copied = s.copied.Load()
	return int64(s.journal.Stats().Bytes) - copied, copied
}

// Stats returns the journal's counts.
func (s *Set) Stats() journal.Stats { return s.journal.Stats() }

// Close closes the journal after the current appends. Call it once, after all users of the
// logs have ended.
func (s *Set) Close() error { return s.journal.Close() }
