package group

import (
	"slices"
	"sync"

	"ursula/core/stream"
)

// Backlog tracks the changes of a group that are not yet in a checkpoint in the object store. Every
// replica keeps one, so that a new leader knows the age of the oldest such change. It is not part
// of the replicated state. All methods may be called concurrently.
type Backlog struct {
	mu       sync.Mutex
	known    StorePosition // the newest checkpoint that this replica has written or learned of
	changes  []period      // the changes applied after known.Index, oldest first
	applied  uint64        // index of the newest change
	cutIndex uint64        // the value of applied when the last checkpoint began
	written  bool          // this process has completed a checkpoint
}

// StorePosition describes how much of a group's log is checkpointed in the object store.
type StorePosition struct {
	Index uint64 `json:"index"` // all changes up to this log index are checkpointed
	// Oldest is the time of the first change after Index in Unix milliseconds, or 0 for none.
	Oldest int64 `json:"oldest,omitempty"`
}

// period stands for all changes that were applied during one span of time. A Backlog stores periods
// instead of single changes, to bound its size.
//
// That costs precision. If a checkpoint covers only some of a period's changes, the whole period
// stays in the backlog. The backlog then overestimates the age of its oldest change, by at most the
// period's duration.
type period struct {
	began int64  // time of the first change
	last  uint64 // log index of the last change
}

const (
	periodMillis = 1000 // length of a new period
	maxPeriods   = 512  // at this count, adjacent periods are merged
)

// LineageKey is the key of the metadata entry in which a group records its lineage: the history of
// which leadership wrote which span of its log (see manifest.Lineage).
//
// A restore from the object store must drop this entry, because the restored group starts a new
// log, to which the old lineage does not apply. The prefix "cluster/" ensures that: all releases of
// the server drop the entries with that prefix when they restore a group.
const LineageKey = "cluster/lineage"

// changesState reports whether a command made a change that calls for a new checkpoint. It returns
// false for a refused command. It also returns false for a command that only updates the group's
// lineage, because a restore from the checkpoint would drop the lineage anyway.
func changesState(c *stream.Command, r *stream.Result) bool {
	if r.Err != nil || !c.Op.NeedsCheckpoint() {
		return false
	}
	onlyLineage := c.Op == stream.OpMetadata && len(c.Metadata.Sets) == 1 && c.Metadata.Sets[0].Key == LineageKey
	return !onlyLineage
}

// add records that the log entry with the given index changed the state. The time is in Unix
// milliseconds.
func (b *Backlog) add(index uint64, at int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.applied = index
	if index <= b.known.Index {
		return // already checkpointed, or index is 0 because the engine has no log
	}
	if n := len(b.changes); n > 0 && b.changes[n-1].last > b.cutIndex && at-b.changes[n-1].began < periodMillis {
		b.changes[n-1].last = index
		return
	}
	if len(b.changes) == maxPeriods {
		for i := range maxPeriods / 2 {
			b.changes[i] = period{b.changes[2*i].began, b.changes[2*i+1].last}
		}
		b.changes = b.changes[:maxPeriods/2]
	}
	b.changes = append(b.changes, period{at, index})
}

// beginCheckpoint remembers the index of the newest change, because the checkpoint that is
// beginning includes all changes up to it. These changes stay in the backlog until the checkpoint
// is complete (see Checkpointed).
func (b *Backlog) beginCheckpoint() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cutIndex = b.applied
}

// Checkpointed records that the checkpoint begun by the last Replica.Cut is now complete in the
// object store. The changes in that checkpoint leave the backlog.
//
// index is the log index in the root, the object that describes the checkpoint. It can be lower
// than b.cutIndex, for example if the caller found nothing new to write and kept the previous root.
// The changes up to b.cutIndex count as checkpointed even then.
func (b *Backlog) Checkpointed(index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.written = true
	b.advance(StorePosition{Index: max(index, b.cutIndex)})
}

// HasCheckpointed reports whether this process has completed a checkpoint of the group (see
// Checkpointed). If so, the group's root has been written, so a root that is missing from the
// object store must have been lost.
func (b *Backlog) HasCheckpointed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.written
}

// Checkpoint returns the log index up to which the object store is known to have all changes.
func (b *Backlog) Checkpoint() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.known.Index
}

// Learn tells the backlog how much of the group is checkpointed. s comes from the leader, or was
// saved by this node before a restart.
//
// Learn also keeps s.Oldest, the time of the oldest change that is not checkpointed yet. The
// backlog may not know that change, because it lists only the changes that this replica applied
// from the log. It misses those that arrived in a Raft snapshot.
func (b *Backlog) Learn(s StorePosition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.Index > b.known.Index || s.Index == b.known.Index && s.Oldest != 0 {
		b.advance(s)
	}
}

func (b *Backlog) advance(s StorePosition) {
	b.known = s
	b.changes = slices.DeleteFunc(b.changes, func(p period) bool { return p.last <= s.Index })
}

func (b *Backlog) stored() StorePosition {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.known
	if s.Oldest == 0 && len(b.changes) > 0 {
		s.Oldest = b.changes[0].began
	}
	return s
}

// Backlog returns the replica's record of the changes that are not checkpointed yet.
func (r *Replica) Backlog() *Backlog { return &r.backlog }

// Stored returns how much of the group is checkpointed, as far as this replica knows. The result
// includes the time of the oldest change that is not checkpointed yet.
//
// That time normally comes from the backlog. But an empty backlog does not prove that everything is
// checkpointed, because the backlog misses data that came from a Raft snapshot or a split. So if
// the backlog is empty, there are two cases:
//   - No checkpoint is known. Any unflushed bytes then count as not checkpointed. Stored uses the
//     time of the group's last command as the time at which they were written.
//   - A checkpoint is known. Stored then ignores unflushed bytes, because the checkpoint may
//     contain them: a checkpoint taken at shutdown stores bytes without marking them as flushed.
//
// It never blocks.
func (r *Replica) Stored() StorePosition {
	unflushedAt := r.unflushedAt.Load()
	s := r.backlog.stored()
	if s == (StorePosition{}) {
		s.Oldest = unflushedAt
	}
	return s
}

// Flushed reports whether all bytes of the replica's streams are in cold objects.
func (r *Replica) Flushed() (all bool) {
	r.View(func(m *stream.Machine) { all = m.Unflushed() == 0 })
	return all
}
