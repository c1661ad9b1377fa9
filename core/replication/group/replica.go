package group

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"ursula/core/base/iolock"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Observer is notified of the changes that a replica applies. Its methods run on the engine's
// goroutines, and must not block or call back into the engine.
type Observer interface {
	// Applied reports the events of one log entry, and by how many bytes the replica's memory use
	// grew or shrank. The events slice is valid only during the call, but the observer may keep
	// each event's Data.
	Applied(events []stream.Event, memory int64)
	// Restored reports that the whole state was replaced, and by how many bytes the memory use
	// changed.
	Restored(memory int64)
	// Led reports that this node became the group's leader, or stopped being it.
	Led(leads bool)
}

// Replica is the state of a group on this node. Only one goroutine at a time applies log entries,
// but any number of goroutines may read.
type Replica struct {
	observer Observer
	// initialSlots are the slots that the group owns, until a split records them in the replicated
	// state.
	initialSlots slot.Share

	// loaded is held from the first lookup for a log entry until the entry is applied (see
	// BetweenEntries). It is taken before mu, and never by readers.
	loaded iolock.Mutex
	// waited is the result of WaitedForIndex. Only the goroutine that applies entries uses it.
	waited bool

	mu         iolock.RWMutex // the machine may read its index under it
	machine    *stream.Machine
	leads      bool
	appends    rate
	size       cachedSize
	backlog    Backlog
	cacheShare cacheShare
	lastStats  lastStats
	// These are copies of the machine's values, readable without the lock.
	streams        atomic.Int64
	expired        atomic.Int64
	child          atomic.Pointer[stream.Child]
	featureVersion atomic.Int64
	subscribed     atomic.Int64 // machine.SubscriptionMemory()
	metadataBytes  atomic.Int64
	unflushedAt    atomic.Int64 // machine.Time(), or 0 without unflushed bytes

	// metadataSet is closed and replaced when a metadata entry may have a new version. It is
	// guarded by mu.
	metadataSet chan struct{}

	// events is a buffer that ApplyEntry reuses for every log entry.
	events []stream.Event

	deferred []*stream.Digest // the digests that the current log entry has left to compute
	hashing  sync.WaitGroup   // the goroutine that computes those of the previous entry
}

// NewReplica returns an empty replica of a group. share is the set of slots (hash ranges of stream
// names) that the group owns initially. The replica starts as a follower, and so evicts bytes as
// soon as they are flushed (see Lead). That keeps the replay of a long log from filling the memory.
func NewReplica(group uint32, share slot.Share, observer Observer) *Replica {
	r := &Replica{observer: observer, initialSlots: share, machine: stream.OldestMachine(group), metadataSet: make(chan struct{})}
	r.machine.Own(share)
	r.machine.KeepFlushed(false)
	return r
}

// Lead tells the replica whether this node leads the group. A leader keeps bytes in memory after
// they are flushed to the object store, until the node needs the space. A follower evicts them at
// once.
func (r *Replica) Lead(leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leads = leads
	r.machine.KeepFlushed(leads)
}

// Err returns an error that wraps stream.ErrIndex if the replica's on-disk index of streams is
// damaged.
func (r *Replica) Err() (err error) {
	r.View(func(m *stream.Machine) { err = m.Err() })
	return err
}

// View calls the given function with the state machine, under the read lock. The function must not
// block, modify the machine, or use it after returning. To read a stream whose entry may be only on
// disk, call Fetch first, so that the function does not have to wait for the disk.
func (r *Replica) View(read func(*stream.Machine)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	read(r.machine)
}

// WatchMetadata returns a metadata entry (see stream.Machine.Metadata), and a channel that is
// closed when the entry may have a later version. Appends do not close the channel.
func (r *Replica) WatchMetadata(key string) (value []byte, version uint64, changed <-chan struct{}) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	value, version = r.machine.Metadata(key)
	return value, version, r.metadataSet
}

// wakeMetadataWatchers closes the channel that WatchMetadata has returned. The caller holds the
// write lock.
func (r *Replica) wakeMetadataWatchers() {
	close(r.metadataSet)
	r.metadataSet = make(chan struct{})
}

// Streams returns the number of streams, and the number of expired streams that are still retained.
// It never blocks.
func (r *Replica) Streams() (streams, expired int64) { return r.streams.Load(), r.expired.Load() }

// SubscriptionMemory returns stream.Machine.SubscriptionMemory. It never blocks.
func (r *Replica) SubscriptionMemory() int64 { return r.subscribed.Load() }

// MetadataBytes returns stream.Machine.MetadataBytes. It never blocks.
func (r *Replica) MetadataBytes() int64 { return r.metadataBytes.Load() }

// Child returns the initial state of the group that was last split off from this one. This group
// keeps that state only until the child's voters have stored it. Child returns nil after that, or
// if there was no split. It never blocks.
func (r *Replica) Child() *stream.Child { return r.child.Load() }

// FeatureVersion returns the group's feature version. It never blocks.
func (r *Replica) FeatureVersion() uint64 { return uint64(r.featureVersion.Load()) }

// count copies values from the machine to the fields of r that are read without the lock.
func (r *Replica) count() {
	publish(&r.streams, r.machine.Streams())
	publish(&r.expired, r.machine.Expired())
	publish(&r.subscribed, int(r.machine.SubscriptionMemory()))
	publish(&r.metadataBytes, int(r.machine.MetadataBytes()))
	r.cacheShare.count(r.machine)
	publish(&r.featureVersion, int(r.machine.FeatureVersion()))
	var unflushedAt int64
	if r.machine.Unflushed() > 0 {
		unflushedAt = r.machine.Time()
	}
	r.unflushedAt.Store(unflushedAt)
	if child := r.machine.Child(); child != r.child.Load() {
		r.child.Store(child)
	}
}

// publish stores n in counter only if the value differs, because every store invalidates the CPU
// cache line on the cores that read the counter.
func publish(counter *atomic.Int64, n int) {
	if int64(n) != counter.Load() {
		counter.Store(int64(n))
	}
}

// Maintain calls the given function with the state machine, under the write lock. Use it for
// changes that affect only this node and so do not go through the log, such as evicting flushed
// bytes or loading stream entries from the index. The function must not block, and must not use the
// machine after returning.
func (r *Replica) Maintain(change func(*stream.Machine)) {
	r.mu.Lock()
	before := r.machine.Memory()
	change(r.machine)
	grown := r.machine.Memory() - before
	r.cacheShare.count(r.machine)
	r.mu.Unlock()
	if grown != 0 {
		r.observer.Applied(nil, grown)
	}
}

// BetweenEntries is Maintain for a change that evicts stream entries or replaces index tables. It
// first waits for the log entry in progress, whose commands would otherwise look up their streams
// again, under the write lock. Readers do not wait meanwhile.
func (r *Replica) BetweenEntries(change func(*stream.Machine)) {
	r.loaded.Lock()
	defer r.loaded.Unlock()
	r.Maintain(change)
}

// ApplyEntry applies the commands of a committed log entry and returns their results. index and
// term identify the entry, and are 0 for an engine without a log. t is nil unless the entry is
// traced.
//
// There are two kinds of error:
//   - An error that wraps stream.ErrIndex means that the stream index is damaged. The caller may
//     repair the state, and then apply the same entry again.
//   - Any other error means that the entry cannot be decoded. The caller must then apply no further
//     entry, because this replica's state no longer matches the group's.
func (r *Replica) ApplyEntry(index, term uint64, entry []byte, t *Timings) ([]stream.Result, error) {
	results := make([]stream.Result, 0, stream.CommandsIn(entry))
	r.loaded.Lock()
	defer r.loaded.Unlock()
	missing, err := r.readFor(entry)
	if err != nil {
		return nil, err
	}
	r.hashing.Wait()
	r.mu.Lock()
	if err := r.machine.Err(); err != nil {
		r.mu.Unlock()
		return nil, err
	}
	r.machine.Admit(missing)
	before, metadata := r.machine.Memory(), r.machine.MetadataVersion()
	changed, failed := false, error(nil)
	err = stream.EachInBatch(entry, func(c *stream.Command) {
		var result stream.Result
		c.Index, c.Term, c.Deferred = index, term, &r.deferred
		outdating := r.machine.Outdating(c)
		result, r.events = r.machine.Apply(c, r.events)
		r.events = outdating.AppendEvent(r.events, c, &result)
		results = append(results, result)
		changed = changed || changesState(c, &result)
		if result.Err != nil && errors.Is(result.Err, stream.ErrIndex) {
			failed = result.Err
		}
	})
	if r.machine.MetadataVersion() != metadata {
		r.wakeMetadataWatchers()
	}
	if changed {
		r.backlog.add(index, r.machine.Time())
	}
	grown := r.machine.Memory() - before
	r.appends.count(appended(r.events), r.machine.Time())
	r.count()
	r.mu.Unlock()
	r.hashDeferred()
	if err = cmp.Or(err, failed); err != nil {
		r.events = nil
		r.observer.Applied(nil, grown)
		return nil, fmt.Errorf("apply log entry: %w", err)
	}
	t.Reached(Applied)
	r.observer.Applied(r.events, grown)
	t.Reached(Published)
	clear(r.events)
	r.events = r.events[:0]
	return results, nil
}

// hashDeferred computes the digests of an entry's large appends in the background, while their
// writers are answered and the next entry is written. ApplyEntry waits for that before it applies
// the next entry. So the backlog is at most one entry, whose bytes the memory budget still counts,
// because only a later entry can flush them.
func (r *Replica) hashDeferred() {
	digests := r.deferred
	if len(digests) == 0 {
		return
	}
	r.deferred = nil
	r.hashing.Go(func() {
		for _, d := range digests {
			// Answers and journal writes go first, so that hashing fills the wait for the disk.
			runtime.Gosched()
			d.Resolve()
		}
	})
}

// Freeze returns a point-in-time snapshot of the replicated state, without encoding it. The caller
// releases it.
func (r *Replica) Freeze() *stream.Snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Freeze()
}

// Cut begins a checkpoint. It returns an immutable view of the replicated state, from which the
// caller writes the checkpoint. base identifies the previous checkpoint. Normally, the view lists
// only the streams that have changed since that one (see stream.Machine.Cut).
func (r *Replica) Cut(base stream.Base) *stream.Cut {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.beginCheckpoint()
	return r.machine.Cut(base)
}

// Restore replaces the replica's state machine with m, and releases the old machine.
func (r *Replica) Restore(m *stream.Machine) {
	r.mu.Lock()
	grown := m.Memory() - r.machine.Memory()
	r.machine.Release()
	r.machine = m
	m.Own(r.initialSlots)
	m.KeepFlushed(r.leads)
	r.wakeMetadataWatchers()
	r.count()
	r.mu.Unlock()
	r.observer.Restored(grown)
}
