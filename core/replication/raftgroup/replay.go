package raftgroup

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftnode"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// ErrNoState reports that a node has no usable state of a group: no snapshot, and no log that
// starts at the first entry.
var ErrNoState = errors.New("the replica is empty")

// Replayed is the state of a replica that is not running, after every entry of its log has been
// applied. Even entries that the replica does not know to be committed are applied, because the
// leader may have committed them and acknowledged them to clients.
type Replayed struct {
	Machine *stream.Machine // holds all replayed stream bytes in memory, even flushed ones
	End     End             // the last entry
	Applied uint64          // index of the last command

	// Last describes the writes that may be uncommitted, which are those of the last log entry with
	// commands. For each stream that this entry wrote to, Last holds the stream's tail before the
	// entry.
	//
	// All earlier commands are committed, because a leader proposes an entry with commands only
	// after the previous such entry is committed. An entry without commands, such as a membership
	// change, may be appended without that wait. So such an entry at the end of the log does not
	// prove that the commands before it were committed.
	Last map[stream.Name]uint64
	// Committed is the log index of the last entry with commands that is known to be committed.
	Committed uint64
	// Children holds the initial states of the groups that were split from this one.
	Children []*stream.Child
	// Salvaged describes what was lost because index tables were damaged.
	Salvaged *stream.Salvaged

	salvage *stream.Salvage
}

// Logs gives access to the group logs of a node that is not running.
type Logs interface {
	Log(group uint32) raft.LogStore
	Close() error
}

// IsDamage reports whether an error from Replay means that the stored data is damaged, as opposed
// to a failed read.
func IsDamage(err error) bool {
	return errors.Is(err, raftsnap.ErrCorrupt) || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, stream.ErrCodec)
}

// Replay rebuilds a replica's state from its snapshot and log, without changing either. It applies
// the log to the first of these that exists:
//  1. The newest snapshot. The given stream index must hold the tables that this snapshot refers
//     to.
//  2. The parameter child, which is the initial state of a group that was created by a split.
//  3. An empty state that owns the slots in share.
//
// If only the log is damaged, Replay returns both the error and the state before the damaged entry.
func Replay(
	group uint32, share slot.Share, child *stream.Child, logs raft.LogStore, snapshots raft.SnapshotStore, index *stream.Index,
) (*Replayed, error) {
	return ReplayWith(nil, group, share, child, logs, snapshots, index)
}

// ReplayWith is like Replay, but can recover stream entries that were lost because index tables are
// damaged. It takes those entries from fallback, which is another state of the same group, such as
// its checkpoint. fallback may be nil.
func ReplayWith(
	fallback *stream.Fallback,
	group uint32, share slot.Share, child *stream.Child, logs raft.LogStore, snapshots raft.SnapshotStore, index *stream.Index,
) (*Replayed, error) {
	r, child, err := replayBase(group, child, snapshots, index)
	if err != nil {
		return nil, err
	}
	r.Committed = r.Applied
	r.Machine.Own(share)
	if r.salvage, err = stream.NewSalvage(r.Machine, child, fallback); err != nil {
		return nil, err
	}
	r.Machine.KeepFlushed(true)
	r.recordChild()
	r, damage := r.replayLog(share, logs)
	if r == nil {
		return nil, damage
	}
	if r.Salvaged, err = r.salvage.Finish(); err != nil {
		return nil, err
	}
	return r, damage
}

// replayLog applies the log entries after r.End to r, and returns r.
//
// If an entry cannot be read, replayLog returns both the error and r, which holds the state before
// that entry. With an error that leaves no usable state, it returns nil instead of r. Examples are
// an empty replica, and an entry that cannot be applied.
func (r *Replayed) replayLog(share slot.Share, logs raft.LogStore) (*Replayed, error) {
	last, err := logs.LastIndex()
	if err != nil {
		return nil, err
	}
	if r.End.Index == 0 && (last == 0 || share.Empty()) {
		return nil, ErrNoState
	}
	if replaced, err := raftnode.Diverges(logs, raft.Log{Index: r.End.Index, Term: r.End.Term}); err != nil || replaced {
		return r, err
	}
	for index := r.End.Index + 1; index <= last; index++ {
		var entry raft.Log
		if err := logs.GetLog(index, &entry); err != nil {
			return r, fmt.Errorf("entry %d: %w", index, err)
		}
		if err := r.apply(&entry); err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
	}
	return r, nil
}

// replayBase returns the state from which the replay starts. That is the newest snapshot if there
// is one, otherwise the initial state in child, and otherwise an empty state.
//
// The second result is child if the replay starts from child, and nil otherwise. The caller passes
// it to stream.NewSalvage.
func replayBase(
	group uint32, child *stream.Child, snapshots raft.SnapshotStore, index *stream.Index,
) (r *Replayed, _ *stream.Child, err error) {
	newest, err := snapshots.List()
	switch {
	case err != nil:
		return nil, nil, err
	case len(newest) == 0 && child == nil:
		r = &Replayed{Machine: stream.OldestMachine(group)}
		r.Machine.UseIndex(index)
		return r, nil, nil
	case len(newest) == 0:
		r = &Replayed{End: End{Term: child.Term, Index: child.Index}, Applied: child.Index}
		r.Machine, err = child.Machine()
		return r, child, err
	}
	meta, content, err := snapshots.Open(newest[0].ID)
	if err != nil {
		return nil, nil, err
	}
	defer content.Close()
	r = &Replayed{End: End{Term: meta.Term, Index: meta.Index}}
	r.Applied, r.Machine, err = decodeSnapshot(index, content)
	return r, nil, err
}

func (r *Replayed) apply(entry *raft.Log) error {
	r.End = End{Term: entry.Term, Index: entry.Index}
	if entry.Type != raft.LogCommand {
		return nil
	}
	var events []stream.Event
	err := stream.EachInBatch(entry.Data, func(c *stream.Command) {
		c.Index, c.Term = entry.Index, entry.Term
		events = r.salvage.Apply(c, events)
		r.recordChild()
	})
	r.Committed, r.Applied, r.Last = r.Applied, entry.Index, make(map[stream.Name]uint64, len(events))
	for _, e := range events {
		if before, ok := r.Last[e.Name]; !e.Gone && (!ok || e.From < before) {
			r.Last[e.Name] = e.From
		}
	}
	return errors.Join(err, r.Machine.Err())
}

func (r *Replayed) recordChild() {
	if child := r.Machine.Child(); child != nil && (len(r.Children) == 0 || r.Children[len(r.Children)-1] != child) {
		r.Children = append(r.Children, child)
	}
}
