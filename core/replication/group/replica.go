package group

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Observer is notified of the changes that a replica applies. Its methods run on the engine's goroutines, and must
// not block or call back into the engine.
type Observer interface {
	// Applied reports the events of one log entry, and the change of hot memory in bytes. The events are valid only
	// during the call, but their Data may be kept.
	Applied(events []stream.Event, memory int64)
	// Restored reports that the state was replaced as a whole.
	Restored(memory int64)
	// Led reports that this node began or ceased to lead.
	Led(leads bool)
}

// Replica is the state of a group on this node. One goroutine at a time applies
// entries; any number read.
type Replica struct {
	observer     Observer
	initialSlots slot.Share // the slots that the group owns, unless its state records others

	mu         sync.RWMutex
	machine    *stream.Machine
	leads      bool
	appends    rate
	size       cachedSize
	backlog    Backlog
	cacheShare cacheShare
	streams    atomic.Int64                 // copy of the machine's count, readable without the lock
	expired    atomic.Int64                 // likewise
	half       atomic.Pointer[stream.Child] // likewise
	level      atomic.Int64                 // likewise

	// events is reused from entry to entry by the goroutine that applies.
	events []stream.Event
}

// NewReplica returns an empty replica of a group that begins with a share of the slots. It keeps
// no flushed bytes in memory until Lead is called, because it may have a long log to replay.
func NewReplica(group uint32, share slot.Share, observer Observer) *Replica {
	r := &Replica{observer: observer, initialSlots: share, machine: stream.OldestMachine(group)}
	r.machine.Own(share)
	r.machine.KeepFlushed(false)
	return r
}

// Lead tells the replica whether this node leads the group. A leader keeps flushed bytes in
// memory for as long as its budget allows.
func (r *Replica) Lead(leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leads = leads
	r.machine.KeepFlushed(leads)
}

// Err returns an error that wraps stream.ErrIndex if the replica's index is damaged.
func (r *Replica) Err() (err error) {
	r.View(func(m *stream.Machine) { err = m.Err() })
	return err
}

// View calls read with the machine, which it must not change, keep or use
// after it returns. It must not wait for anything. Call Fetch first for a stream that may be idle.
func (r *Replica) View(read func(*stream.Machine)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	read(r.machine)
}

// Streams returns the number of streams, and of expired streams that are still kept. It
// never waits.
func (r *Replica) Streams() (streams, expired int64) { return r.streams.Load(), r.expired.Load() }

// Child returns the child state of the latest split, or nil if the group no longer keeps it. It never blocks.
func (r *Replica) Child() *stream.Child { return r.half.Load() }

// Level returns the group's feature version. It never blocks.
func (r *Replica) Level() uint64 { return uint64(r.level.Load()) }

// count copies the machine's counts, feature version and child state to the fields that are read without the lock.
func (r *Replica) count() {
	publish(&r.streams, r.machine.Streams())
	publish(&r.expired, r.machine.Expired())
	r.cacheShare.count(r.machine)
	publish(&r.level, int(r.machine.Level()))
	if half := r.machine.Child(); half != r.half.Load() {
		r.half.Store(half)
	}
}

// publish stores n only if it changed, to avoid invalidating the cache line on the cores that read the counter.
func publish(counter *atomic.Int64, n int) {
	if int64(n) != counter.Load() {
		counter.Store(int64(n))
	}
}

// Maintain calls change with the machine under the write lock, for changes to node-local state such as
// stream.Machine.Due and Evict. As with View, change must not block or keep the machine.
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

// ApplyEntry applies the commands of a committed log entry and returns their results. index and term are the
// entry's, or 0 for an engine without a log. t is nil unless the entry is traced.
//
// After stream.ErrIndex, the caller may repair the state and try again. If the entry cannot be decoded, the caller
// must stop, because its state no longer matches the group's.
func (r *Replica) ApplyEntry(index, term uint64, entry []byte, t *Timings) ([]stream.Result, error) {
	results := make([]stream.Result, 0, stream.CommandsIn(entry))
	missing := r.fetch(func(m *stream.Machine) *stream.Fetch { return m.FetchEntry(entry) })
	if err := missing.Read(); err != nil {
		return nil, err
	}
	ahead := stream.HashAhead(entry, r.digest)
	r.mu.Lock()
	if err := r.machine.Err(); err != nil {
		r.mu.Unlock()
		return nil, err
	}
	r.machine.Admit(missing)
	before := r.machine.Memory()
	changed, failed := false, error(nil)
	err := stream.EachInBatch(entry, func(c *stream.Command) {
		var result stream.Result
		c.Index, c.Term, c.Hashed = index, term, ahead[len(results)]
		result, r.events = r.machine.Apply(c, r.events)
		results = append(results, result)
		changed = changed || changesState(c, &result)
		if result.Err != nil && errors.Is(result.Err, stream.ErrIndex) {
			failed = result.Err
		}
	})
	if changed {
		r.backlog.add(index, r.machine.Time())
	}
	grown := r.machine.Memory() - before
	r.appends.count(appended(r.events), r.machine.Time())
	r.count()
	r.mu.Unlock()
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

func (r *Replica) digest(name stream.Name) (d *stream.Digest) {
	r.View(func(m *stream.Machine) { d = m.Digest(name) })
	return d
}

// Freeze returns a point-in-time snapshot of the replicated state, without encoding it. The caller releases it.
func (r *Replica) Freeze() *stream.Snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Freeze()
}

// Cut begins a checkpoint. It returns the replicated state, and the changes since the checkpoint base.
func (r *Replica) Cut(base stream.Base) *stream.Cut {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.beginCheckpoint()
	return r.machine.Cut(base)
}

// Restore replaces the state, and releases the former one.
func (r *Replica) Restore(m *stream.Machine) {
	r.mu.Lock()
	grown := m.Memory() - r.machine.Memory()
	r.machine.Release()
	r.machine = m
	m.Own(r.initialSlots)
	m.KeepFlushed(r.leads)
	r.count()
	r.mu.Unlock()
	r.observer.Restored(grown)
}
