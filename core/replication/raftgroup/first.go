package raftgroup

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Start is the position at which a leadership begins.
type Start struct {
	Term    uint64
	Applied uint64 // index of the last command before it
	Index   uint64 // that its first command gets, unless a change of members comes first
}

// commitFirst commits Options.FirstCommand for a term whose barrier has been applied.
func (e *Engine) commitFirst(term uint64) error {
	if e.options.FirstCommand == nil {
		return nil
	}
	for {
		err := e.tryFirst(term)
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return err
		}
		time.Sleep(transferPause)
	}
}

// tryFirst holds the turn, because a proposal that was queued in an earlier term of this node may still be under way.
func (e *Engine) tryFirst(term uint64) error {
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-e.leadership.closed:
		return group.ErrShutdown
	}
	start := Start{Term: term, Applied: e.Applied(), Index: e.raft.LastIndex() + 1}
	var c *stream.Command
	e.replica.View(func(m *stream.Machine) { c = e.options.FirstCommand(m, start) })
	return e.raft.Apply(stream.AppendToBatch(stream.BeginBatch(nil), c), 0).Error()
}
