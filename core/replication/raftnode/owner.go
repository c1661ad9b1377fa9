package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/replication/group"
)

// Owner has the operations that only the owner of a node's state machine may use.
type Owner struct{ *Node }

// Submit replicates one log entry, and returns the result of StateMachine.Apply. It returns
// group.ErrNoLeader only if Raft refused to take the entry, so that no command was executed. After
// any other error, the outcome is unknown.
func (n Owner) Submit(entry []byte) (any, error) {
	n.proposalSlot <- struct{}{}
	defer func() { <-n.proposalSlot }()
	f := n.raft.Apply(entry, 0)
	switch err := f.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return nil, fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	default:
		invariants.Mark("raftgroup: an entry in flight gets an unknown outcome")
		return nil, fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
	}
	return f.Response(), nil
}

// AwaitLeadership returns nil once this node serves as the leader, and group.ErrNoLeader once
// another node leads.
func (n Owner) AwaitLeadership(ctx context.Context) error {
	return n.leadership.wait(ctx, n.otherLeader)
}

// SetApplied records the index of the last command that the state contains.
func (n Owner) SetApplied(index uint64) { n.progress.set(index) }

// Size returns about how many bytes an entry has once it is loaded.
func (n Owner) Size(entry *raft.Log) int { return n.log.size(entry) }

// Load returns the entry for an outline.
func (n Owner) Load(outline *raft.Log) (*raft.Log, error) { return n.log.load(outline) }

// Upcoming returns the data of the commands in the log from an index on, whether or not they are
// committed. It stops after maxEntries log entries, before one that would exceed maxBytes, and at
// one that it cannot read.
func (n Owner) Upcoming(from uint64, maxEntries, maxBytes int) (data [][]byte) {
	for index := from; index < from+uint64(maxEntries); index++ {
		var outline raft.Log
		if n.log.GetLog(index, &outline) != nil {
			break
		}
		if outline.Type != raft.LogCommand {
			continue
		}
		maxBytes -= n.log.size(&outline)
		if maxBytes < 0 {
			break
		}
		entry, err := n.log.load(&outline)
		if err != nil {
			break
		}
		data = append(data, entry.Data)
	}
	return data
}

// AwaitStart waits until Raft runs. Before that, the state machine may use only Applied,
// SetApplied, Size, Load, Upcoming and Fail.
func (n Owner) AwaitStart() { <-n.started }

// Elected reports whether this node is Raft's leader, even if it does not serve.
func (n Owner) Elected() bool { return n.raft.State() == raft.Leader }

// Alone reports whether this node is the only member, as of the last applied configuration. It
// becomes false before this node adds another. While the log is replayed, it may describe a past
// configuration.
func (n Owner) Alone() bool { return n.configuration.alone.Load() }

// LastIndex returns the index of the newest entry.
func (n Owner) LastIndex() uint64 { return n.raft.LastIndex() }

// Resign gives up the leadership of the current term, if this node has it.
func (n Owner) Resign() { n.resign() }

// Fail reports that the state machine has stopped. The node never begins to serve again.
func (n Owner) Fail(cause error) { n.leadership.fail(cause) }

// Install replaces the state with a snapshot that the state machine's Decoder accepts. This node
// must lead, and be the only member.
func (n Owner) Install(content io.Reader, size int64) error {
	return n.raft.Restore(&raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: size}, content, 0)
}

// Compact takes a snapshot, and deletes what it covers, except for the newest keepEntries of the
// log. Calls must not overlap.
func (n Owner) Compact(ctx context.Context, keepEntries uint64) error {
	if usual := n.raft.ReloadableConfig(); keepEntries != usual.TrailingLogs {
		if err := n.setTrailing(keepEntries); err != nil {
			return err
		}
		// This cannot fail, because it restores a valid configuration.
		defer func() { _ = n.setTrailing(usual.TrailingLogs) }()
	}
	err := n.await(ctx, func() error { return n.snapshotOrder.take(n.raft) })
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

func (n *Node) setTrailing(entries uint64) error {
	return n.reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = entries })
}

// Compacted reports whether the newest snapshot has all applied commands, and Compact would not
// shorten the log.
func (n Owner) Compacted(keepEntries uint64) (bool, error) {
	newest, err := n.options.Snapshots.List()
	if err != nil || len(newest) == 0 {
		return false, err
	}
	first, err := n.options.Logs.FirstIndex()
	short := first == 0 || first >= newest[0].Index || first+keepEntries > n.raft.LastIndex()
	return newest[0].Index >= n.progress.get() && short, err
}

// DiscardLog deletes the entries before the given index, which a stored snapshot must cover.
func (n Owner) DiscardLog(index uint64) error {
	newest, err := n.options.Snapshots.List()
	if err != nil {
		return err
	}
	if len(newest) == 0 || newest[0].ID == firstID || newest[0].Index < index {
		return errors.New("the newest snapshot does not reach the entries to discard")
	}
	// Delete directly from the underlying log store. The tailLog wrapper could mistake this call
	// for Raft deleting the whole log to install a snapshot. Bypassing it is safe, because
	// committed entries that a durable snapshot covers may be deleted at any time.
	if err := n.options.Logs.DeleteRange(0, max(index, 1)-1); err != nil {
		return fmt.Errorf("discard the log before %d: %w", index, err)
	}
	return nil
}
