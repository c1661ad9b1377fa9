package cold

import (
	"context"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Group is the Flusher's view of a group's replica on this node. Its methods may be called
// concurrently, but Commit only one at a time. Methods without a context must not wait for disk,
// network or a proposal.
type Group interface {
	ID() uint32
	// Leads reports whether this replica may propose. It is only a hint: Commit and Sweep check the
	// leadership themselves.
	Leads() bool
	// Evict drops flushed bytes from memory, up to about the given maximum. It reports the change
	// to the Budget, and returns the number of bytes freed.
	Evict(max int64) int64
	// Shrink is like Evict, but frees the unused capacity of buffers that hold unflushed bytes. It
	// is expensive, because it copies those bytes to smaller buffers.
	Shrink(max int64) int64

	Flushable
	Sweepable
	Publishable
}

// Publishable is the part of Group that the Flusher uses to write checkpoints, which it does only
// if Options.Manifest is set.
type Publishable interface {
	// Term is the term in which this replica leads, 0 when it does not.
	Term() uint64
	// Applied returns a lower bound on the index of the last applied log entry. The state includes
	// at least all commands up to the returned index.
	Applied() uint64
	// Lineage returns the sequence of leaderships that led to the current state.
	Lineage() manifest.Lineage
	// Claimed is called after this replica has claimed the group's root (see rootClaimer) in the
	// given term. The claim has overwritten a root that an earlier leader wrote, and replacedID is
	// the ID of that leader's manifest.Span in the lineage.
	//
	// The implementation must pass term and replacedID to manifest.Lineage.Pin. The lineage then
	// keeps this leadership's span, which Lineage.CheckRoot needs to accept the new root. The
	// earlier leader's span may then be dropped.
	Claimed(ctx context.Context, term uint64, replacedID string)
	// Confirm returns nil if this replica is still the leader.
	Confirm(ctx context.Context) error
	// Cut freezes the state for a new checkpoint. The base argument identifies an earlier
	// checkpoint, and the result has the changes since that checkpoint.
	Cut(base stream.Base) *stream.Cut
	// Published is called once the checkpoint from the last call of Cut is in the object store. The
	// arguments come from the manifest.Root that describes the stored checkpoint: term is the term
	// of the leader that wrote the root, and applied is the checkpoint's log index.
	Published(term, applied uint64)
	// Listed is called with the manifest.Root.Listing of each root that this replica has claimed or
	// written.
	Listed(bytes int64)
	// Urgent reports whether the next checkpoint should be written now, ahead of schedule. That is
	// needed when more streams were deleted or changed since the last checkpoint than the store's
	// status document (manifest.Heartbeat) can list.
	Urgent() bool
	// Freeze returns an immutable view of the current state. The caller must release it.
	Freeze() *stream.Snapshot
	// Refers reports whether the state references an object.
	Refers(object uint64) bool
	// Backups returns the state's notes of named backups.
	Backups() []BackupNote
	// NoteBackup stores n in the group's state, as the note that tracks a backup. If n.Gone is set,
	// it removes that backup's note instead. The change is a compare-and-set: it fails if the
	// stored note has changed since the caller read it. n.Version is the version that the caller
	// read, or 0 for a new note. After an error the outcome is unknown, unless it wraps
	// stream.ErrMetadataConflict or group.ErrNoSpace.
	NoteBackup(ctx context.Context, n BackupNote) error
}

// Flushable is the part of Group that flushes use.
type Flushable interface {
	// Unflushed returns the number of stream bytes that are not in a cold object yet. An
	// implementation may report a higher number to cause an earlier flush. That helps if many
	// streams each have a few unflushed bytes. Their stream entries then use much memory, and an
	// entry can leave memory only after its stream's bytes are flushed.
	Unflushed() int64

	// Candidates returns the ranges to flush next. Their total size should not exceed the max
	// argument by much, and must not exceed coldobject.MaxData. There is at most one range per
	// stream, and it starts at the stream's first unflushed byte. The returned bytes must not
	// change until Commit returns.
	//
	// The implementation chooses the streams. It must not starve any: every stream with unflushed
	// bytes must be chosen eventually.
	Candidates(max int64) []Chunk

	// NextObject returns an object number that no replica of the group has ever returned, even
	// before a restart. If a number were used twice, a former leader's delayed upload could
	// overwrite an object that the state references.
	//
	// An implementation can build the number from a counter and a Raft term in which this replica
	// is the leader.
	NextObject() uint64

	// Commit records that f.Ranges are now stored in f.Object. It may take several commands, and
	// returns nil once all are applied. After an error the outcome is unknown: some ranges may be
	// recorded, and a proposal may still be applied. Commit times out by itself when the group has
	// no quorum.
	//
	// Commit returns nil only if this replica has applied the commands, as the leader in the term
	// of f.Object. No proposal of an earlier call of Commit, Sweep or NoteBackup changes a stream
	// or a note after that.
	Commit(ctx context.Context, f stream.Flush) error
}

// Sweepable is the part of Group that the deletion of objects uses.
type Sweepable interface {
	// Garbage returns the objects that no stream references any more, and that Sweep has not yet
	// recorded as deleted. New reads never use them. Some may belong to the group that this one was
	// split from.
	Garbage() []uint64

	// Sweep proposes a command that removes the given objects from the state's garbage list. After
	// an error the outcome is unknown. What the caller must do before Sweep depends on which group
	// owns an object:
	//   - If this group owns the object, the caller must delete it from the store.
	//   - If the group that this one was split from owns the object, the caller must not delete it.
	//     Sweep tells the owner that this group no longer needs the object.
	Sweep(ctx context.Context, objects []uint64) error

	// Damage returns the group's part of the list of damage together with this replica's
	// Unrecorded notes, sorted by key. The caller must not modify it.
	Damage() []DamageNote
	// Children returns the groups that were split from this one.
	Children() []uint32
	// Moved reports whether a split has given the slot of a stream's name to another group.
	Moved(name stream.Name) bool

	// Abandoned reports whether an object is certainly an orphan. When in doubt it returns false.
	// It returns true only if both hold:
	//   - The state neither references the object nor lists it as garbage.
	//   - No proposal that names the object can still commit. This is certain for an object from an
	//     earlier term, once the leader has applied a log entry of its own term.
	//
	// The order of an implementation's steps matters. It must first read the term and check that it
	// leads, and only then read the state. In the other order, a follower could read an outdated
	// state, then become leader, and report an object that the current state references.
	Abandoned(object uint64) bool
}

// Chunk is a range of a stream's bytes that are in memory and are to be flushed.
type Chunk = stream.FlushCandidate

// RecordEnds returns the positions in the stream at which the chunk's records end. A record is a
// message in a JSON stream, and an append in any other stream.
func RecordEnds(c *Chunk) []uint64 {
	if !c.JSON {
		return c.Ends
	}
	return slices.Collect(stream.MessageEnds(c.From, c.Parts...))
}

// splitChunks divides chunks after the first size bytes.
func splitChunks(chunks []Chunk, size uint64) (first, rest []Chunk) {
	for i, c := range chunks {
		if size == 0 {
			return chunks[:i], chunks[i:]
		}
		if size >= c.To-c.From {
			size -= c.To - c.From
			continue
		}
		head, tail := c, c
		head.To, tail.From = c.From+size, c.From+size
		ends, _ := slices.BinarySearch(c.Ends, head.To+1)
		head.Ends, tail.Ends = c.Ends[:ends], c.Ends[ends:]
		head.Parts, tail.Parts = nil, nil
		for _, part := range c.Parts {
			n := min(size, uint64(len(part)))
			size -= n
			if n > 0 {
				head.Parts = append(head.Parts, part[:n])
			}
			if n < uint64(len(part)) {
				tail.Parts = append(tail.Parts, part[n:])
			}
		}
		return slices.Concat(chunks[:i], []Chunk{head}), slices.Concat([]Chunk{tail}, chunks[i+1:])
	}
	return chunks, nil
}
