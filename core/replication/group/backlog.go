package group

import (
	"slices"
	"sync"

	"ursula/core/stream"
)

// Backlog tracks the changes of a group that no checkpoint in the object store has yet. Every
// replica keeps one, so that a new leader knows how old the oldest of them is. It is not part of
// the replicated state. All methods may be called concurrently.
type Backlog struct {
	mu       sync.Mutex
	known    StorePosition // the newest that this replica has written or heard of
	changes  []period      // applied after known.Index, oldest first
	applied  uint64        // index of the newest change
	cutIndex uint64        // the same at the last cut
	written  bool          // this process has completed a checkpoint
}

// StorePosition says how much of a group the object store has.
type StorePosition struct {
	Index  uint64 `json:"index"`            // it has all changes up to this log index
	Oldest int64  `json:"oldest,omitempty"` // time of the first later change in Unix milliseconds, 0 for none
}

// period is a series of changes. A checkpoint that ends inside of one leaves all of it in the
// backlog, which overstates the age by the length of the period at most.
type period struct {
	began int64  // time of the first change
	last  uint64 // index of the last one
}

const (
	periodMillis = 1000 // length of a new period
	maxPeriods   = 512  // beyond this, neighbours are merged
)

// LineageKey is the metadata entry in which a group records its leaderships. The prefix makes every
// release's restore drop it, because a restored group starts a new log.
const LineageKey = "cluster/lineage"

// changesState reports whether a command changed something that a checkpoint must record for clients.
func changesState(c *stream.Command, r *stream.Result) bool {
	if r.Err != nil || !c.Op.NeedsCheckpoint() {
		return false
	}
	onlyLineage := c.Op == stream.OpMetadata && len(c.Metadata.Sets) == 1 && c.Metadata.Sets[0].Key == LineageKey
	return !onlyLineage
}

// add records a log entry that changed the state at a time.
func (b *Backlog) add(index uint64, at int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.applied = index
	if index <= b.known.Index {
		return // replayed, or there is no log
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

// beginCheckpoint records that a cut has all changes so far.
func (b *Backlog) beginCheckpoint() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cutIndex = b.applied
}

// Checkpointed records that the object store has the last cut, in a root with this log index.
func (b *Backlog) Checkpointed(index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.written = true
	b.advance(StorePosition{Index: max(index, b.cutIndex)})
}

// HasCheckpointed reports whether this process has seen the group's root in the object store.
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

// Learn takes over what the leader reports, or what an earlier process saved. Both may know
// changes that this replica received only as part of a Raft snapshot.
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

// Backlog returns the changes that no checkpoint has yet.
func (r *Replica) Backlog() *Backlog { return &r.backlog }

// Stored says how much of the group the object store has, as far as this replica knows. Until it
// knows of a checkpoint, unflushed bytes that came with a Raft snapshot or a split count from the
// last command. Later they prove nothing: a final checkpoint stores bytes without flushing them.
func (r *Replica) Stored() StorePosition {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := r.backlog.stored()
	if s == (StorePosition{}) && r.machine.Unflushed() > 0 {
		s.Oldest = r.machine.Time()
	}
	return s
}

// Flushed reports whether all bytes of the replica's streams are in cold objects.
func (r *Replica) Flushed() (all bool) {
	r.View(func(m *stream.Machine) { all = m.Unflushed() == 0 })
	return all
}
