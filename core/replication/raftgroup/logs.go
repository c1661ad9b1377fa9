package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/dirty"
	"ursula/core/replication/group"
)

// monotonicLog is a log without gaps. Wrappers embed it, because Raft looks for IsMonotonic on the outermost one.
type monotonicLog interface {
	raft.LogStore
	raft.MonotonicLogStore
}

// aheadSender is a transport that can send entries before the leader has stored them.
type aheadSender interface {
	SendAhead(entries []*raft.Log, commit uint64)
}

// aheadLog lets followers write an entry while the leader does. Raft stores first
// and sends then, and an append would wait for two disks in turn. Raft counts this
// node when its store returns, and a follower when it has answered, so an entry is
// committed by the same disks as ever.
//
// Should this node fail to store what it has sent, it does not lead any more: Raft
// steps down, and the entry is like any other of a leader that ended. Its
// proposer hears that the outcome is unknown.
type aheadLog struct {
	monotonicLog
	engine *Engine
	to     aheadSender
}

// StoreLogs implements raft.LogStore. A follower stores entries of a term in which
// it does not lead. Only commands go ahead: changes of the members are few.
func (l aheadLog) StoreLogs(entries []*raft.Log) error {
	if term := l.engine.leadership.term(); term != 0 && allCommands(entries, term) {
		l.to.SendAhead(entries, l.engine.raft.CommitIndex())
	}
	return l.monotonicLog.StoreLogs(entries)
}

// allCommands reports whether all entries are commands of a term.
func allCommands(entries []*raft.Log, term uint64) bool {
	return !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand || e.Term != term })
}

// memoryLogBytes is how large a log in memory may always grow.
const memoryLogBytes = 1 << 20

// memoryLog is Raft's log and stable store in memory. It asks for a snapshot
// when it holds more than the last one and than memoryLogBytes: so it takes no
// more memory than the state itself, and making snapshots costs no more than
// appending did.
type memoryLog struct {
	*raft.InmemStore
	snapshots *raft.InmemSnapshotStore
	bytes     atomic.Int64
	limit     atomic.Int64
	full      chan struct{} // holds a value when a snapshot is due
}

func newMemoryLog(snapshots *raft.InmemSnapshotStore) *memoryLog {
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

// DeleteRange implements raft.LogStore. What Raft deletes it has a snapshot of,
// or else it deletes a conflicting end.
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

// newcomerLog hears from the group's leader where an empty replica has to get before it votes like any other. The node may
// have had another disk, which acknowledged entries, and members from before may still count on it.
//
// A leader begins with the end of its own log: Raft.startStopReplication sets nextIndex behind the last entry, and
// Raft.appendEntries looks for the entry before that. It is not here. Only then the leader sends older entries or a snapshot.
// If it sends a snapshot without asking, its log no longer has that entry, so the snapshot covers it.
type newcomerLog struct {
	*tailLog
	engine *Engine
}

// GetLog implements raft.LogStore.
func (l newcomerLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.tailLog.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) {
		l.engine.recordLeaderLogEnd(index)
	}
	return err
}

// recordLeaderLogEnd notes, durably, that the log of the current term's leader has an entry at index, if this replica has none at all. It
// counts as the end of an earlier replica that was released: the leader has removed the node since, and added it again.
func (e *Engine) recordLeaderLogEnd(index uint64) {
	last, err := e.options.Logs.LastIndex()
	if last > 0 {
		return
	}
	newest, failed := e.options.Snapshots.List()
	if len(newest) > 0 {
		return
	}
	unstored := e.votes.requireTerm()
	term, unknown := e.options.Stable.GetUint64([]byte(termKey))
	if err = errors.Join(err, failed, unstored, unknown); err == nil {
		at := e.releasedEnd().max(End{term, index})
		err = setReleased(e.options.Stable, at)
		e.released.Store(&at) // only now: other members remember what LogEnd says
	}
	if err != nil {
		e.options.OnFatal(fmt.Errorf("group %d: an empty replica cannot note where its leader's log ends: %w", e.options.Group, err))
	}
}

// logs returns the log store that Raft uses. The log begins after base.
func (e *Engine) logs(base raft.Log) monotonicLog {
	e.tail = &tailLog{
		LogStore: e.options.Logs, snapshots: e.options.Snapshots, correct: e.correct, base: base, correcting: true,
	}
	var logs monotonicLog = progressLog{newcomerLog{e.tail, e}, &e.progress}
	if to, ok := e.options.Transport.(aheadSender); ok {
		logs = aheadLog{logs, e, to}
	}
	if e.options.Tracer != nil {
		logs = tracedLog{logs, e.batcher}
	}
	return logs
}

// progressLog records the last entry with commands before it can be committed. Raft's commit index
// cannot serve as the read index, because it also counts entries that the state machine never gets.
type progressLog struct {
	monotonicLog
	progress *progress
}

// StoreLogs implements raft.LogStore.
func (l progressLog) StoreLogs(entries []*raft.Log) error {
	for _, e := range slices.Backward(entries) {
		if e.Type == raft.LogCommand {
			l.progress.store(End{e.Term, e.Index})
			break
		}
	}
	return l.monotonicLog.StoreLogs(entries)
}

// tracedLog records when traced entries are stored. Raft stores all entries that it has at
// that moment with one call.
type tracedLog struct {
	monotonicLog
	batcher *group.Batcher
}

// StoreLogs implements raft.LogStore.
func (l tracedLog) StoreLogs(entries []*raft.Log) error {
	t := l.timings(entries)
	t.Reached(group.Storing)
	err := l.monotonicLog.StoreLogs(entries)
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
