package group

import (
	"context"
	"sync/atomic"

	"ursula/core/base/dirty"
	"ursula/core/base/invariants"
	"ursula/core/stream"
)

// Cache tracks the memory that stream entries (the per-stream state) use in all replicas of a node.
// It measures two things:
//   - The number of stream entries in memory.
//   - The "excess": the bytes that unusually large entries take beyond the size of an ordinary
//     entry.
//
// The entries that are not in memory are stored in Index. All methods may be called concurrently.
type Cache struct {
	Index *stream.Index

	entries, excess gauge
	subscriptions   atomic.Int64 // sum of Replica.SubscriptionMemory
	lists           atomic.Int64 // sum of stream.Machine.ListMemory
	kept            atomic.Int64 // see stream.Excess.Kept; the node limits it
	wake            chan struct{}
}

// gauge tracks one of the two quantities that a Cache limits: the number of stream entries, or
// their excess bytes (see Cache). It tracks the quantity separately for two kinds of entries:
//   - Idle entries can be spilled: moved from memory to the stream index on disk.
//   - Pinned entries must stay in memory, for example because their streams have unflushed bytes.
type gauge struct {
	limit        int64 // limit for the idle count; pinned entries are not limited
	idle, pinned atomic.Int64
	alarm        atomic.Int64 // when idle+pinned reaches this value, Cache.Woken is signaled
}

func (g *gauge) total() int64   { return g.idle.Load() + g.pinned.Load() }
func (g *gauge) full() bool     { return g.idle.Load() > g.limit }
func (g *gauge) overfull() bool { return g.idle.Load()-g.limit > g.limit/2 }
func (g *gauge) resetAlarm()    { g.alarm.Store(g.total() + g.limit/4 + 1) }

// add adjusts the counts, and reports whether the caller should signal Cache.Woken.
func (g *gauge) add(idle, pinned int64) bool {
	return (idle != 0 || pinned != 0) && (g.idle.Add(idle)+g.pinned.Add(pinned) >= g.alarm.Load() || g.full())
}

// NewCache returns a cache. limit is roughly the maximum number of idle stream entries to keep in
// memory. The limit on their excess bytes (see Cache) is derived from it, by stream.ExcessLimit.
func NewCache(index *stream.Index, limit int) *Cache {
	return &Cache{
		Index: index, entries: gauge{limit: int64(limit)}, excess: gauge{limit: stream.ExcessLimit(limit)}, wake: make(chan struct{}, 1),
	}
}

// Entries returns how many stream entries are in memory, and how many of those are pinned and so
// cannot be spilled.
func (c *Cache) Entries() (entries, pinned int64) { return c.entries.total(), c.entries.pinned.Load() }

// Excess returns the bytes of memory that unusually large stream entries take beyond the size of an
// ordinary entry. The total is given separately for idle entries, which can be spilled, for
// pinned ones, which cannot, and for those that are kept because they are in use.
func (c *Cache) Excess() stream.Excess {
	return stream.Excess{Idle: c.excess.idle.Load(), Pinned: c.excess.pinned.Load(), Kept: c.kept.Load()}
}

// Memory estimates the bytes that the replicas hold besides the data of streams: stream entries,
// and subscriptions.
func (c *Cache) Memory() int64 {
	return c.entries.total()*stream.EntryBytes + c.excess.total() + c.kept.Load() + c.subscriptions.Load()
}

// ListMemory returns the sum of stream.Machine.ListMemory, which Memory does not include.
func (c *Cache) ListMemory() int64 { return c.lists.Load() }

// Full reports whether the idle entries exceed the limit on their number or on their excess bytes.
func (c *Cache) Full() bool { return c.entries.full() || c.excess.full() }

// Overfull reports whether the idle entries exceed one of these limits by more than half.
func (c *Cache) Overfull() bool { return c.entries.overfull() || c.excess.overfull() }

// Load scores how much it would help to spill the idle stream entries of m, the state machine of
// one replica. The node spills the replicas with the highest scores first. The score is 0 unless
// the cache is full.
//
// The cache has two limits: on the number of entries, and on their excess bytes. For each limit
// that is exceeded, Load divides the amount that the spill would free by that limit. The score is
// the sum of these fractions.
func (c *Cache) Load(m *stream.Machine) (load float64) {
	if entries, pinned := m.Cached(); c.entries.full() {
		load = float64(entries-pinned) / float64(c.entries.limit)
	}
	if c.excess.full() {
		load += float64(m.Excess().Idle) / float64(c.excess.limit)
	}
	return load
}

// Woken returns a channel that tells the node to check whether stream entries should be spilled.
// The channel is signaled in each of these cases:
//   - The cache is full.
//   - Since the last ResetBaseline, the number of entries or their excess bytes have grown by a
//     quarter of the respective limit.
//   - Wake is called.
func (c *Cache) Woken() <-chan struct{} { return c.wake }

// Wake signals the Woken channel. It does not block.
func (c *Cache) Wake() { dirty.Wake(c.wake) }

// ResetBaseline records the amounts from which Woken measures growth. Call it before waiting on
// that channel.
func (c *Cache) ResetBaseline() {
	c.entries.resetAlarm()
	c.excess.resetAlarm()
}

// cacheShare holds the amounts that one replica contributes to the totals of a Cache.
type cacheShare struct {
	cache           *Cache // nil: the replica has no index, or was closed
	entries, pinned int
	excess          stream.Excess
	subscriptions   int64
	lists           int64
	tables          atomic.Int64 // size of the machine's index tables, in bytes
	largest         atomic.Int64 // see stream.Machine.LargestExcess
}

// count updates the replica's contribution to the cache's totals from its state machine.
func (s *cacheShare) count(m *stream.Machine) {
	// Requests may still use a closed replica, and Replica.fetch must know that it has tables.
	if bytes := m.IndexBytes(); bytes != s.tables.Load() {
		s.tables.Store(bytes)
	}
	if s.cache == nil {
		return
	}
	entries, pinned := m.Cached()
	s.set(entries, pinned, m.Excess(), m.SubscriptionMemory(), m.ListMemory())
	publish(&s.largest, int(m.LargestExcess()))
}

func (s *cacheShare) set(entries, pinned int, excess stream.Excess, subscriptions, lists int64) {
	invariants.Check(0 <= pinned && pinned <= entries, "the pinned entries are among those in memory")
	if subscriptions != s.subscriptions {
		s.cache.subscriptions.Add(subscriptions - s.subscriptions)
		s.subscriptions = subscriptions
	}
	if lists != s.lists {
		s.cache.lists.Add(lists - s.lists)
		s.lists = lists
	}
	if excess.Kept != s.excess.Kept {
		s.cache.kept.Add(excess.Kept - s.excess.Kept)
	}
	many := s.cache.entries.add(int64(entries-pinned-(s.entries-s.pinned)), int64(pinned-s.pinned))
	large := s.cache.excess.add(excess.Idle-s.excess.Idle, excess.Pinned-s.excess.Pinned)
	s.entries, s.pinned, s.excess = entries, pinned, excess
	if many || large {
		s.cache.Wake()
	}
}

// IndexBytes returns the size of the replica's index tables on disk. It never blocks.
func (r *Replica) IndexBytes() int64 { return r.cacheShare.tables.Load() }

// LargestExcess returns stream.Machine.LargestExcess. It never blocks.
func (r *Replica) LargestExcess() int64 { return r.cacheShare.largest.Load() }

// UseCache attaches a new replica to a cache and its stream index. c may be nil.
func (r *Replica) UseCache(c *Cache) {
	r.cacheShare.cache = c
	if c != nil {
		r.machine.UseIndex(c.Index)
	}
}

// LeaveCache subtracts the entries of a closed replica from the cache's totals.
func (r *Replica) LeaveCache() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := &r.cacheShare; s.cache != nil {
		s.set(0, 0, stream.Excess{}, 0, 0)
		s.cache = nil
	}
}

// fetch determines which stream entries an operation must read from the stream index. It does so by
// calling find under the read lock, and does not read the entries itself. If the replica has no
// index tables, there is nothing to read, and fetch returns nil without locking.
func (r *Replica) fetch(find func(*stream.Machine) *stream.Fetch) (f *stream.Fetch) {
	if r.IndexBytes() > 0 {
		r.View(func(m *stream.Machine) { f = find(m) })
	}
	return f
}

// NeedsFetch reports whether an operation on the stream must first read from the stream index on
// disk. It never blocks, and returns false while the state is being changed. That is safe for a
// command, because ApplyEntry reads whatever is missing.
func (r *Replica) NeedsFetch(name stream.Name) bool {
	if r.IndexBytes() == 0 || !r.mu.TryRLock() {
		return false
	}
	f := r.machine.Fetch(name)
	r.mu.RUnlock()
	f.Release()
	return f != nil
}

// Fetch loads a stream's entry from the stream index, unless it is already in memory. It holds no
// lock during the disk read. Call it before View, which would otherwise do that disk read while
// holding the read lock. An error from Fetch wraps stream.ErrIndex.
func (r *Replica) Fetch(name stream.Name) error { return r.FinishFetch(r.BeginFetch(name)) }

// BeginFetch is the part of Fetch that does not read the disk. It returns nil if there is nothing
// to read. The caller passes any other result to FinishFetch, or releases it.
func (r *Replica) BeginFetch(name stream.Name) *stream.Fetch {
	return r.fetch(func(m *stream.Machine) *stream.Fetch { return m.Fetch(name) })
}

// BeginFlushFetch is BeginFetch for all streams that have a range in a flush.
func (r *Replica) BeginFlushFetch(flush *stream.Flush) *stream.Fetch {
	return r.fetch(func(m *stream.Machine) *stream.Fetch { return m.FetchFlush(flush) })
}

// FinishFetch is the rest of Fetch.
func (r *Replica) FinishFetch(f *stream.Fetch) error {
	err := f.ReadWith(new(lookups).run)
	if f != nil && err == nil {
		r.Maintain(func(m *stream.Machine) { m.Admit(f) })
	}
	return err
}

// Due returns up to limit streams for which the leader should now propose a stream.OpExpire, for
// example because they have expired or the time for which expired streams are kept (at most grace)
// has passed. It also returns the time at which to call Due again.
//
// stream.Machine.Due, which makes the selection, sees only cached streams. So this method first
// loads the entries of the due streams from the stream index.
func (r *Replica) Due(now, grace int64, limit int) (due []stream.Name, next int64) {
	f := r.fetch(func(m *stream.Machine) *stream.Fetch { return m.FetchDue(now, grace, limit) })
	if f.ReadWith(new(lookups).run) != nil {
		f = nil // skip the streams in the index; Due is called again once the index is repaired
	}
	r.Maintain(func(m *stream.Machine) {
		admitted := m.Admit(f)
		if due, next = m.Due(now, grace, limit); f != nil && !admitted {
			next = now
		}
	})
	return due, next
}

// Spill moves the entries of idle streams from memory to the stream index. The replica keeps
// serving meanwhile. If the replica's state is replaced, split or repaired during the spill, Spill
// starts over. Calls must not overlap.
func (r *Replica) Spill(o stream.SpillOptions) error {
	for {
		var spill *stream.Spill
		r.Maintain(func(m *stream.Machine) { spill = m.BeginSpill(o) })
		err, done := spill.Write(), false
		r.BetweenEntries(func(m *stream.Machine) { done = m.EndSpill(spill) })
		if done || err != nil {
			return err
		}
	}
}

// PrepareSplit counts the idle streams that a split will move (see stream.SplitPreparation), and
// calls yield between them. The replica keeps serving meanwhile. If its state is replaced or split,
// it may be unprepared despite a nil error. Calls must not overlap.
func (r *Replica) PrepareSplit(ctx context.Context, child uint32, all bool, yield func()) error {
	var p *stream.SplitPreparation
	// Between entries, so that it does not cancel the preparation of the split's own entry.
	r.BetweenEntries(func(m *stream.Machine) { p = m.BeginPreparation(child, all) })
	return r.finishPreparation(ctx, p, yield)
}

// finishPreparation scans the index for p, which may be nil.
func (r *Replica) finishPreparation(ctx context.Context, p *stream.SplitPreparation, yield func()) (err error) {
	if p != nil {
		p.Scan(ctx, yield)
		r.Maintain(func(m *stream.Machine) { err = m.EndPreparation(p) })
	}
	return err
}
