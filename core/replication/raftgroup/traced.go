package raftgroup

import (
	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
)

// logs returns the log store that Raft uses. The log begins after base.
func (e *Engine) logs(base raft.Log) raft.LogStore {
	e.tail = &tailLog{
		LogStore: e.options.Logs, snapshots: e.options.Snapshots, correct: e.correct, base: base, correcting: true,
	}
	var logs raft.LogStore = newcomerLog{e.tail, e}
	if to, ok := e.options.Transport.(sender); ok {
		logs = aheadLog{logs, e, to}
	}
	if e.options.Tracer != nil {
		logs = tracedLog{logs, e.batcher}
	}
	return logs
}

// tracedLog records when traced entries are stored. Raft stores all entries that it has at
// that moment with one call.
type tracedLog struct {
	raft.LogStore
	batcher *group.Batcher
}

var _ raft.MonotonicLogStore = tracedLog{}

// IsMonotonic implements raft.MonotonicLogStore for the log beneath.
func (l tracedLog) IsMonotonic() bool { return monotonic(l.LogStore) }

func monotonic(l raft.LogStore) bool {
	m, ok := l.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLogs implements raft.LogStore.
func (l tracedLog) StoreLogs(entries []*raft.Log) error {
	t := l.timings(entries)
	t.Reached(group.Storing)
	err := l.LogStore.StoreLogs(entries)
	t.Reached(group.Stored)
	return err
}

func (l tracedLog) timings(entries []*raft.Log) *group.Timings {
	for _, e := range entries {
		if t := l.batcher.Timings(e.Data); t != nil {
			return t
		}
	}
	return nil
}
