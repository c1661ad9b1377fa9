package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/trace"
	"ursula/core/cold"
	"ursula/core/cold/heartbeat"
	"ursula/core/cold/manifest"
	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/stream"
)

// coldGroup adapts a replica to the flusher, and holds its node-local state concerning the object
// store.
type coldGroup struct {
	g     *replica.Group
	store *objectStore

	objects    objectNumbers
	backups    cold.BackupReader
	damage     cold.DamageReader
	unrecorded cold.Unrecorded
	ended      heartbeat.Endings
	urgent     atomic.Bool               // a checkpoint is needed soon
	lastTerm   atomic.Uint64             // last term in which this process was elected; 0 if none
	saved      atomic.Uint64             // the log index of the indexer's last snapshot
	announced  atomic.Uint64             // last object number for which Cluster.Flushed was called
	flushed    atomic.Pointer[time.Time] // when this node last committed an object
	commits    atomic.Int32              // pieces being committed; see indexer.shrinkCache

	cutMetadata atomic.Uint64 // the version of the metadata in the last cut
	listing     atomic.Int64  // see Listed

	mu       sync.Mutex
	hot      int64           // bytes that the replica takes from the budget
	released bool            // the replica was dropped
	traced   []trace.Context // writes that no flush has followed yet
}

// charge adds a change of the replica's memory to the budget.
func (c *coldGroup) charge(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.released {
		c.hot += bytes
		c.store.budget.Add(bytes)
	}
}

// release returns the memory of a dropped replica to the budget, although readers may still have
// some of it.
func (c *coldGroup) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.store.budget.Add(-c.hot)
	c.hot, c.released = 0, true
}

// objectNumbers numbers a group's objects with the term in the upper half and a counter in the
// lower. No two leaders share a term, and no process leads twice in one, so no number is used
// twice.
//
// Two histories of a cluster, such as two restores of one backup, do use the same terms. So each
// term's counter starts at a random value from stream.FirstRandomCounter to counterStarts.
type objectNumbers struct {
	mu   sync.Mutex
	term uint64 // the last one in which this node was seen to lead
	last uint64
}

// counterStarts is half of the counter's range, which leaves a term at least 2³¹ numbers.
const counterStarts = 1 << (stream.ObjectTermShift - 1)

// led records a term in which this node leads, or does nothing for 0.
func (o *objectNumbers) led(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.term = max(o.term, term)
}

func (o *objectNumbers) next() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last>>stream.ObjectTermShift < o.term {
		o.last = o.term<<stream.ObjectTermShift + stream.FirstRandomCounter + mathrand.Uint64N(counterStarts-stream.FirstRandomCounter)
	} else {
		o.last++
	}
	return o.last
}

// errOutdated refuses an object from an earlier term: another leader may have deleted it as
// abandoned since.
var errOutdated = errors.New("object belongs to an earlier term")

// ID implements cold.Group.
func (c *coldGroup) ID() uint32 { return c.g.ID }

// Leads implements cold.Group.
func (c *coldGroup) Leads() bool { return c.Term() != 0 }

// Term implements cold.Publishable.
func (c *coldGroup) Term() uint64 {
	term := c.g.Engine.Term()
	c.objects.led(term)
	return term
}

// NextObject implements cold.Flushable. The number belongs to the last term that Term returned,
// even if that term has just ended.
func (c *coldGroup) NextObject() uint64 { return c.objects.next() }

// fewPinned is the number of pinned stream entries up to which Unflushed ignores their memory.
const fewPinned = 128

// Entries above hugeEntry bytes are those of streams with many producers. Such a stream is probably
// written again at once, so a flush frees nothing: their memory causes at most one every hugePause.
const (
	hugeEntry = 2 * stream.MaxAttributes
	hugePause = 10 * time.Second
)

// Unflushed implements cold.Flushable.
func (c *coldGroup) Unflushed() (bytes int64) {
	c.g.View(func(m *stream.Machine) {
		_, pinned := m.Cached()
		if bytes = m.Unflushed(); bytes > 0 && pinned > fewPinned && c.g.Log != nil {
			bytes = max(bytes, int64(pinned)*entryBytes)
		}
		// A few busy streams with many producers would otherwise be flushed all the time.
		if cache := c.store.cache; bytes > 0 && cache != nil && cache.Excess().Pinned > c.store.budget.Watermarks().Flush {
			excess := m.Excess().Pinned
			if last := c.flushed.Load(); excess <= int64(pinned)*hugeEntry || last == nil || time.Since(*last) >= hugePause {
				bytes += excess
			}
		}
	})
	return bytes
}

// Evict implements cold.Group.
func (c *coldGroup) Evict(most int64) (freed int64) {
	c.g.Maintain(func(m *stream.Machine) { freed = m.Evict(most) })
	return freed
}

// Shrink implements cold.Group.
func (c *coldGroup) Shrink(most int64) (freed int64) {
	c.g.Maintain(func(m *stream.Machine) { freed = m.Shrink(most) })
	return freed
}

// Candidates implements cold.Flushable.
func (c *coldGroup) Candidates(most int64) (chunks []cold.Chunk) {
	c.g.View(func(m *stream.Machine) { chunks = m.FlushCandidates(most) })
	return chunks
}

// Commit implements cold.Flushable. It proposes one piece after the other, so that the commands of
// clients get in between.
func (c *coldGroup) Commit(ctx context.Context, f stream.Flush) error {
	for {
		piece, rest := c.nextPiece(f)
		if err := c.commitPiece(ctx, piece); err != nil || !piece.More {
			return err
		}
		f = rest
	}
}

// nextPiece calls stream.Machine.NextPiece on the replica.
func (c *coldGroup) nextPiece(f stream.Flush) (piece, rest stream.Flush) {
	piece = f
	c.g.View(func(m *stream.Machine) { piece, rest = m.NextPiece(f, c.store.flushRanges) })
	return piece, rest
}

// commitPiece proposes one command. If the term is the same afterwards, the command went through
// this node's batcher, after all of its earlier proposals. Those that it forwarded in an earlier
// term can still arrive, but the state rejects such a flush by its term, and such a backup note by
// its version.
func (c *coldGroup) commitPiece(ctx context.Context, f stream.Flush) error {
	c.commits.Add(1)
	defer c.commits.Add(-1)
	// A compaction moves idle streams. Appends would wait while the command loaded them.
	_ = c.g.FetchFlush(&f) // applying the command reads what is missing, and reports any damage
	term := f.Object >> stream.ObjectTermShift
	if c.g.Engine.Term() != term {
		return errOutdated
	}
	c.flushed.Store(new(time.Now()))
	err := c.store.proposer.Do(ctx, c.g.ID, &stream.Command{Op: stream.OpFlush, Flush: &f})
	if err == nil && c.g.Engine.Term() != term {
		return errOutdated // a later leader may have applied the command, and ignored its ranges
	}
	return err
}

// Garbage implements cold.Sweepable.
func (c *coldGroup) Garbage() (objects []uint64) {
	c.g.View(func(m *stream.Machine) { objects = m.Garbage() })
	return objects
}

// Sweep implements cold.Sweepable.
func (c *coldGroup) Sweep(ctx context.Context, objects []uint64) error {
	var shared []uint64
	var owner uint32
	c.g.View(func(m *stream.Machine) { shared, owner = m.ForeignObjects(objects) })
	if len(shared) > 0 {
		if c.store.groups.Leader(owner) == "" {
			// The proposal would wait for a leader, and block the flushes of all groups.
			return fmt.Errorf("return objects to group %d: %w", owner, group.ErrNoLeader)
		}
		back := &stream.Command{Op: stream.OpReturn, Group: c.g.ID, Objects: shared}
		if err := c.store.proposer.Do(ctx, owner, back); err != nil {
			return err
		}
	}
	return c.store.proposer.Do(ctx, c.g.ID, &stream.Command{Op: stream.OpSweep, Objects: objects})
}

// Abandoned implements cold.Sweepable. A leader that serves has applied an entry of its own term,
// so nothing proposed in an earlier one can still commit. The term is read before the state:
// otherwise a replica that is elected in between would decide from its stale state as a follower.
func (c *coldGroup) Abandoned(object uint64) bool {
	term := c.g.Engine.Term()
	known := true
	c.g.View(func(m *stream.Machine) { known = m.KnowsObject(object) || m.Err() != nil })
	return !known && object>>stream.ObjectTermShift < term
}

// Applied implements cold.Publishable.
func (c *coldGroup) Applied() uint64 { return applied(c.g) }

func applied(g *replica.Group) uint64 {
	if g.Raft == nil {
		return 0 // no log, and no manifest
	}
	return g.Raft.Applied()
}

// Confirm implements cold.Publishable.
func (c *coldGroup) Confirm(ctx context.Context) error {
	if err := c.g.Engine.Confirm(ctx); err != nil {
		return err
	}
	if !c.g.Engine.Leads() {
		return group.ErrNoLeader
	}
	return nil
}

// Cut implements cold.Publishable.
func (c *coldGroup) Cut(base stream.Base) *stream.Cut {
	c.urgent.Store(false)
	c.ended.BeginCut()
	cut := c.g.Engine.Replica().Cut(base)
	c.ended.EndCut(cut)
	c.cutMetadata.Store(cut.MetadataVersion())
	return cut
}

// Published implements cold.Publishable.
func (c *coldGroup) Published(term, applied uint64) {
	c.ended.Published(term, applied)
	c.g.Engine.Replica().Backlog().Checkpointed(applied)
	c.store.checkpointed()
}

// Listed implements cold.Publishable.
func (c *coldGroup) Listed(bytes int64) { c.listing.Store(bytes) }

// Urgent implements cold.Publishable.
func (c *coldGroup) Urgent() bool { return c.urgent.Load() }

// Freeze implements cold.Publishable.
func (c *coldGroup) Freeze() *stream.Snapshot { return c.g.Engine.Replica().Freeze() }

// Refers implements cold.Publishable.
func (c *coldGroup) Refers(object uint64) (refers bool) {
	c.g.View(func(m *stream.Machine) { refers = m.Refers(object) })
	return refers
}

// Backups implements cold.Publishable.
func (c *coldGroup) Backups() (notes []cold.BackupNote) {
	c.g.View(func(m *stream.Machine) { notes = c.backups.Notes(m) })
	return notes
}

// Damage implements cold.Sweepable.
func (c *coldGroup) Damage() (notes []cold.DamageNote) {
	c.g.View(func(m *stream.Machine) { notes = c.damage.Notes(c.g.ID, m) })
	return c.unrecorded.With(notes)
}

// Unrecorded implements audit.Replica.
func (c *coldGroup) Unrecorded() *cold.Unrecorded { return &c.unrecorded }

// Children implements cold.Sweepable.
func (c *coldGroup) Children() (groups []uint32) {
	c.g.View(func(m *stream.Machine) { groups = replica.Children(m) })
	return groups
}

// Moved implements cold.Sweepable.
func (c *coldGroup) Moved(name stream.Name) (moved bool) {
	c.g.View(func(m *stream.Machine) { moved = m.CheckName(name) != nil })
	return moved
}

// NoteBackup implements cold.Publishable.
func (c *coldGroup) NoteBackup(ctx context.Context, n cold.BackupNote) error {
	entry := n.Entry()
	if n.Gone {
		entry.Value = nil
	}
	return c.store.proposer.Do(ctx, c.g.ID, n.Command(entry))
}

// Lineage implements cold.Publishable. An unreadable lineage is empty, and includes no root.
func (c *coldGroup) Lineage() manifest.Lineage {
	l, _ := lineage(c.g)
	return l
}

// Claimed implements cold.Publishable. It pins the span that the root now names. A failure is
// harmless unless 64 more leaderships pass without reaching the store.
func (c *coldGroup) Claimed(ctx context.Context, term uint64, replaced string) {
	c.store.guard.RootClaimed(c.g.ID, term)
	var pin *stream.Command
	c.g.View(func(m *stream.Machine) {
		if l, err := LineageOf(m, 0); err == nil {
			if pinned := l.Pin(term, replaced); !slices.Equal(pinned, l) {
				pin = setLineage(m, pinned)
			}
		}
	})
	if pin != nil {
		_, _ = c.g.Raft.Propose(ctx, pin)
	}
}

// recordSpan is raftgroup.Options.FirstCommand: every leadership records its span before it
// serves. Nodes without an object store do so too, since they may get one later.
func (c *coldGroup) recordSpan(m *stream.Machine, start raftgroup.Start) *stream.Command {
	c.lastTerm.Store(start.Term)
	l, err := LineageOf(m, start.Applied)
	if err != nil {
		c.store.log.Error("the lineage of a group is unreadable and starts anew", "group", c.g.ID, "err", err)
		l = manifest.Lineage{}.At(start.Applied)
	}
	id := rand.Text()[:spanIDLength]
	return setLineage(m, l.Extend(manifest.Span{Term: start.Term, ID: id, First: start.Index}))
}

// spanIDLength gives a span's ID 80 random bits.
const spanIDLength = 16

const lineageKey = group.LineageKey

// LineageOf returns the lineage of a group's state, which has applied the commands up to a log
// index. See manifest.Compare.
func LineageOf(m *stream.Machine, applied uint64) (manifest.Lineage, error) {
	value, _ := m.Metadata(lineageKey)
	return decodeLineage(value, applied)
}

// decodeLineage reads the metadata entry. Its newest span is open, and ends at applied.
func decodeLineage(value []byte, applied uint64) (manifest.Lineage, error) {
	var l manifest.Lineage
	if value != nil {
		if err := json.Unmarshal(value, &l); err != nil {
			return nil, fmt.Errorf("metadata entry %s: %w", lineageKey, err)
		}
	}
	// A replica publishes its applied index a moment after it has applied the command.
	return l.At(max(applied, l.Head().First)), nil
}

// setLineage returns the command that replaces the entry which m has. It leaves the group's time as
// it is.
func setLineage(m *stream.Machine, l manifest.Lineage) *stream.Command {
	value, err := json.Marshal(l)
	if err != nil {
		panic("node: a lineage has strings and numbers only: " + err.Error())
	}
	_, version := m.Metadata(lineageKey)
	return &stream.Command{Op: stream.OpMetadata, Now: m.Time(), Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: lineageKey, Version: version}},
		Sets:   []stream.MetadataSet{{Key: lineageKey, Value: value}},
	}}
}

// setsLineage reports whether c was built by setLineage.
func setsLineage(c *stream.Command) bool {
	return c.Op == stream.OpMetadata && c.Metadata != nil && len(c.Metadata.Sets) == 1 && c.Metadata.Sets[0].Key == lineageKey
}

// lineage returns the lineage of a replica. The index is read first: a later one could belong to a
// span that the entry does not have yet.
func lineage(g *replica.Group) (l manifest.Lineage, err error) {
	index := applied(g)
	g.View(func(m *stream.Machine) { l, err = LineageOf(m, index) })
	return l, err
}

// ledGroup presents a replica to the heartbeat.
type ledGroup struct{ *coldGroup }

// Term implements heartbeat.Group. Unlike the flusher's Term, it does not affect object numbers.
func (c ledGroup) Term() uint64 { return c.g.Engine.Term() }

// View implements heartbeat.Group.
func (c ledGroup) View(read func(*stream.Machine, int64)) {
	c.g.View(func(m *stream.Machine) { read(m, c.g.Now()) })
}

// Endings implements heartbeat.Group.
func (c ledGroup) Endings() *heartbeat.Endings { return &c.ended }

// Saved implements heartbeat.Group.
func (c ledGroup) Saved() bool { return c.g.Engine.Replica().Stored().Oldest == 0 }

// RequestCheckpoint implements heartbeat.Group.
func (c ledGroup) RequestCheckpoint() {
	c.urgent.Store(true)
	c.store.flusher.Kick()
}

// catchUpTimeout bounds CatchUp.
const catchUpTimeout = 5 * time.Second
