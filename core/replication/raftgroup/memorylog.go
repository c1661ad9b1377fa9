package raftgroup

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/dirty"
)

// memoryLogBytes is the size below which an in-memory log is never compacted.
const memoryLogBytes = 1 << 20

// memoryLog is an in-memory log store and stable store. To keep the log short, it requests a
// snapshot when the log is larger than both the last snapshot and memoryLogBytes. This rule has two
// effects:
//   - The log uses at most about as much memory as the group's state, or memoryLogBytes if that is
//     more.
//   - The total cost of snapshots is proportional to the bytes appended. Between two snapshots, the
//     log grows by at least the size of the earlier snapshot.
type memoryLog struct {
	*raft.InmemStore
	snapshots raft.SnapshotStore
	bytes     atomic.Int64
	limit     atomic.Int64
	full      chan struct{} // holds a value when a snapshot is due
}

func newMemoryLog(snapshots raft.SnapshotStore) *memoryLog {
	l := &memoryLog{InmemStore: raft.NewInmemStore(), snapshots: snapshots, full: make(chan struct{}, 1)}
	l.limit.Store(memoryLogBytes)
	return l
}

// StoreLog implements raft.LogStore.
func (l *memoryLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *memoryLog) StoreLogs(entries []*raft.Log) error {
	held := l.bytes.Load()
	for _, e := range entries {
		held = l.bytes.Add(int64(len(e.Data)))
	}
	if held > l.limit.Load() {
		dirty.Wake(l.full)
	}
	return l.InmemStore.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore. It also updates l.limit, because Raft calls it after each
// snapshot.
func (l *memoryLog) DeleteRange(from, to uint64) error {
	for i := from; i <= to; i++ {
		var e raft.Log
		if l.GetLog(i, &e) == nil {
			l.bytes.Add(-int64(len(e.Data)))
		}
	}
	if last, err := l.snapshots.List(); err == nil && len(last) > 0 {
		l.limit.Store(max(memoryLogBytes, last[0].Size))
	}
	return l.InmemStore.DeleteRange(from, to)
}
