package raftlog

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"ursula/core/storage/journal"
)

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// Log is the Raft log and the stable store of one group. All methods may be
// called concurrently; readers never wait for a writer's disk.
type Log struct {
	set    *Set
	group  uint32
	writer *journal.Writer

	// turn is held during each change of this log, including the journal's sync, so
	// that changes happen in the same order in the journal and in memory. Readers never
	// take it.
	turn sync.Mutex

	mu     sync.RWMutex // never held while waiting
	index  index
	stable values
}

// IsMonotonic implements raft.MonotonicLogStore: a log has no gaps.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) {
	first, _ := l.bounds()
	return first, nil
}

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) {
	_, last := l.bounds()
	return last, nil
}

func (l *Log) bounds() (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.index.bounds()
}

// GetLog implements raft.LogStore. It returns raft.ErrLogNotFound for an index
// that the log does not hold. Data and Extensions must not be changed.
func (l *Log) GetLog(i uint64, e *raft.Log) error {
	p, ok := l.position(i)
	for ok {
		r, err := l.set.journal.ReadAt(p, nil)
		if err == nil {
			return decodeEntry(r.Payload, e)
		}
		if !errors.Is(err, journal.ErrReleased) {
			return fmt.Errorf("wal: group %d: entry %d: %w", l.group, i, err)
		}
		before := p
		p, ok = l.position(i) // compacted or moved meanwhile
		if p == before {
			return fmt.Errorf("wal: group %d: entry %d: %w", l.group, i, err)
		}
	}
	return raft.ErrLogNotFound
}

func (l *Log) position(i uint64) (journal.Position, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.index.at(i)
}

// Reserve returns journal.ErrNoSpace if the disk is known to have no room for n bytes. Call
// it before a proposal (journal.Writer.Reserve).
func (l *Log) Reserve(n int) error { return l.writer.Reserve(int64(n)) }

// AwaitSync waits for the frame that the journal is writing, if there is one. A new entry
// would have to wait for that frame anyway.
func (l *Log) AwaitSync() { l.writer.AwaitSync() }
