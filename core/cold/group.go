package cold

import (
	"context"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Group is the Flusher's view of a group's replica on this node. Its methods are called from the Flusher's goroutine,
// one at a time, except that Evict may be called at any time. Methods without a context must not wait for disk, network
// or a proposal.
type Group interface {
	ID() uint32
	// Leads reports whether this replica may propose. It is only a hint: Commit and Sweep check the leadership
	// themselves.
	Leads() bool
	// Evict drops up to about max flushed bytes from memory, reports the change
	// to the Budget, and returns how many bytes of memory that freed.
	Evict(max int64) int64
	// Shrink is like Evict, but frees the memory that unflushed bytes occupy
	// beyond their size. It is expensive: it copies them.
	Shrink(max int64) int64

	Flushable
	Sweepable
	Publishable
}

// Publishable is the part of Group that checkpoints use. It is needed only with a manifest.
type Publishable interface {
	// Term is the term in which this replica leads, 0 when it does not.
	Term() uint64
	// Applied is a position in the group's log. The state has all commands up to it.
	Applied() uint64
	// Lineage identifies the history of the state.
	Lineage() manifest.Lineage
	// Claimed is called after this replica has claimed the group's root for a term. replaced is the ID of the newest
	// lineage span in the previous root.
	Claimed(ctx context.Context, term uint64, replacedID string)
	// Confirm returns nil if this replica is still the leader.
	Confirm(ctx context.Context) error
	// Cut returns the frozen state, with the changes since the checkpoint that base identifies.
	Cut(base stream.Base) *stream.Cut
	// Published is called once the object store has the state of the last Cut, with the term and log index of the
	// group's root.
	Published(term, applied uint64)
	// Urgent reports that the next checkpoint should not wait until it is due.
	Urgent() bool
	// Freeze returns the state at this moment. The caller releases it.
	Freeze() *stream.Snapshot
	// Refers reports whether the state references an object.
	Refers(object uint64) bool
	// Backups returns the state's notes of named backups.
	Backups() []BackupNote
	// NoteBackup replaces a note, or removes it if n.Gone is set. It fails if the state no longer has n.Version of the
	// note.
	NoteBackup(ctx context.Context, n BackupNote) error
}

// Flushable is the part of Group that flushes use.
type Flushable interface {
	// Unflushed returns how many stream bytes are in no object yet. It may report more, to account for the memory of
	// their streams' entries.
	Unflushed() int64

	// Candidates returns the ranges to flush next: about max bytes in total, and never more than coldobject.MaxData.
	// There is at most one range per stream, starting where the stream's flushed bytes end. The group chooses the
	// streams, and must not starve any. The bytes must not change until Commit returns.
	Candidates(max int64) []Chunk

	// NextObject returns a number that no replica of the group has ever returned, even before a restart. Two objects of
	// a group must never share a key: a late Put of a deposed leader would overwrite bytes that the state references.
	// (A Raft term and a counter suffice, if it is the term in which this replica leads, not merely the latest term.)
	NextObject() uint64

	// Commit proposes that the ranges of f are now stored in its object, and returns nil once that is applied. After an
	// error the outcome is unknown: the proposal may still be applied. Commit times out by itself when the group has no
	// quorum.
	Commit(ctx context.Context, f stream.Flush) error
}

// Sweepable is the part of Group that the deletion of objects uses.
type Sweepable interface {
	// Garbage returns the objects that the state no longer references and whose deletion it has not recorded. No later
	// read plan names them. Some may belong to the group that this one was split from.
	Garbage() []uint64

	// Sweep proposes to record that garbage was deleted. Objects of another group are not deleted here: Sweep notifies
	// that group that this one no longer needs them. After an error the outcome is unknown.
	Sweep(ctx context.Context, objects []uint64) error

	// Abandoned reports whether the state does not know an object, not even as garbage, and never will, because no
	// proposal that names it can still commit. When in doubt it returns false. (A leader that has applied an entry of
	// its own term may return true for objects numbered in earlier terms. It must read the term first, then check that
	// it leads, then read the state: any other order can combine an old state with a new term.)
	Abandoned(object uint64) bool
}

// Chunk is a range of a stream that is in memory.
type Chunk = stream.FlushCandidate

// recordEnds returns the end offsets of a chunk's records: messages for a JSON stream, appends for other streams.
func recordEnds(c *Chunk) (ends []uint64) {
	if !c.JSON {
		return c.Ends
	}
	at := c.From
	for _, part := range c.Parts {
		ends = stream.AppendMessageEnds(ends, at, part)
		at += uint64(len(part))
	}
	return ends
}
