package raftgroup

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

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
		l.engine.begins(index)
	}
	return err
}

// begins notes, durably, that the log of the current term's leader has an entry at index, if this replica has none at all. It
// counts as the end of an earlier replica that was released: the leader has removed the node since, and added it again.
func (e *Engine) begins(index uint64) {
	last, err := e.options.Logs.LastIndex()
	if last > 0 {
		return
	}
	newest, failed := e.options.Snapshots.List()
	if len(newest) > 0 {
		return
	}
	term, unknown := e.options.Stable.GetUint64([]byte(termKey))
	if err = errors.Join(err, failed, unknown); err == nil {
		at := e.releasedEnd().since(End{term, index})
		err = setReleased(e.options.Stable, at)
		e.released.Store(&at) // only now: other members remember what LogEnd says
	}
	if err != nil { // as if Raft could not store its term
		e.options.OnFatal(fmt.Errorf("group %d: an empty replica cannot note where its leader's log ends: %w", e.options.Group, err))
	}
}
