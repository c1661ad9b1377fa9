package group

import (
	"sync/atomic"

	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// Cache counts the stream entries that the replicas of a node have in memory, and the bytes of large ones. It says where the
// others are. Its methods may be called concurrently.
type Cache struct {
	Index *stream.Index

	entries, excess gauge
	wake            chan struct{}
}

// gauge is one measure of what is in a cache.
type gauge struct {
	limit        int64 // of idle
	idle, pinned atomic.Int64
	alarm        atomic.Int64 // the sum of both at which to wake
}

func (g *gauge) total() int64 { return g.idle.Load() + g.pinned.Load() }
func (g *gauge) full() bool   { return g.idle.Load() > g.limit }
func (g *gauge) resetAlarm()  { g.alarm.Store(g.total() + g.limit/4 + 1) }

// add reports whether to wake.
func (g *gauge) add(idle, pinned int64) bool {
	return (idle != 0 || pinned != 0) && (g.idle.Add(idle)+g.pinned.Add(pinned) >= g.alarm.Load() || g.full())
}

// NewCache returns a cache for about limit idle entries, and for their stream.ExcessLimit.
func NewCache(index *stream.Index, limit int) *Cache {
	return &Cache{
		Index: index, entries: gauge{limit: int64(limit)}, excess: gauge{limit: stream.ExcessLimit(limit)}, wake: make(chan struct{}, 1),
	}
}

// Entries returns how many entries are in memory, and how many of them cannot be spilled.
func (c *Cache) Entries() (entries, pinned int64) { return c.entries.total(), c.entries.pinned.Load() }

// Excess returns what large entries take beyond the memory of ordinary ones.
func (c *Cache) Excess() stream.Excess {
	return stream.Excess{Idle: c.excess.idle.Load(), Pinned: c.excess.pinned.Load()}
}

// Full reports whether the idle entries are too many or too large.
func (c *Cache) Full() bool { return c.entries.full() || c.excess.full() }

// Load returns what a spill of a machine would free, as a part of the limit that is exceeded. It is 0 unless the cache is full.
func (c *Cache) Load(m *stream.Machine) (load float64) {
	if entries, pinned := m.Cached(); c.entries.full() {
		load = float64(entries-pinned) / float64(c.entries.limit)
	}
	if c.excess.full() {
		load += float64(m.Excess().Idle) / float64(c.excess.limit)
	}
	return load
}

// Woken has a token when the cache is full, when it has grown by a quarter of a limit since Rest, and after Wake.
func (c *Cache) Woken() <-chan struct{} { return c.wake }

// Wake puts the token into Woken. It does not block.
func (c *Cache) Wake() { dirty.Wake(c.wake) }

// Rest is called before waiting for Woken.
func (c *Cache) Rest() {
	c.entries.resetAlarm()
	c.excess.resetAlarm()
}

// cacheShare is a replica's part of a Cache.
type cacheShare struct {
	cache           *Cache // nil: the replica has no index, or was closed
	entries, pinned int
	excess          stream.Excess
	tables          atomic.Int64 // bytes of those that the machine has
}

// count publishes what a machine has in memory.
func (s *cacheShare) count(m *stream.Machine) {
	if s.cache == nil {
		return
	}
	entries, pinned := m.Cached()
	s.set(entries, pinned, m.Excess())
	if bytes := m.IndexBytes(); bytes != s.tables.Load() {
		s.tables.Store(bytes)
	}
}

func (s *cacheShare) set(entries, pinned int, excess stream.Excess) {
	many := s.cache.entries.add(int64(entries-pinned-(s.entries-s.pinned)), int64(pinned-s.pinned))
	large := s.cache.excess.add(excess.Idle-s.excess.Idle, excess.Pinned-s.excess.Pinned)
	if s.entries, s.pinned, s.excess = entries, pinned, excess; many || large {
		s.cache.Wake()
	}
}

// IndexBytes returns the size of the replica's tables. It never waits.
func (r *Replica) IndexBytes() int64 { return r.cacheShare.tables.Load() }

// UseCache gives a new replica an index. c may be nil.
func (r *Replica) UseCache(c *Cache) {
	if r.cacheShare.cache = c; c != nil {
		r.machine.UseIndex(c.Index)
	}
}

// LeaveCache takes the entries of a closed replica out of the count.
func (r *Replica) LeaveCache() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := &r.cacheShare; s.cache != nil {
		s.set(0, 0, stream.Excess{})
		s.cache = nil
	}
}

// fetch returns what find says is missing in the cache. It takes no lock if the replica has no tables.
func (r *Replica) fetch(find func(*stream.Machine) *stream.Fetch) (f *stream.Fetch) {
	if r.IndexBytes() > 0 {
		r.View(func(m *stream.Machine) { f = find(m) })
	}
	return f
}

// Cached reports whether an operation on a stream would do without the disk.
func (r *Replica) Cached(name stream.Name) bool {
	f := r.fetch(func(m *stream.Machine) *stream.Fetch { return m.Fetch(name) })
	f.Release()
	return f == nil
}

// Fetch reads a stream's entry into the cache, unless it is there. It holds no lock meanwhile, unlike a View that meets a miss.
// The error wraps stream.ErrIndex.
func (r *Replica) Fetch(name stream.Name) error {
	f := r.fetch(func(m *stream.Machine) *stream.Fetch { return m.Fetch(name) })
	err := f.Read()
	if f != nil && err == nil {
		r.Maintain(func(m *stream.Machine) { m.Admit(f) })
	}
	return err
}

// Due is stream.Machine.Due, including the streams in the index.
func (r *Replica) Due(now, grace int64, limit int) (due []stream.Name, next int64) {
	f := r.fetch(func(m *stream.Machine) *stream.Fetch { return m.FetchDue(now, grace, limit) })
	if f.Read() != nil {
		f = nil // the repair of the index wakes the caller
	}
	r.Maintain(func(m *stream.Machine) {
		admitted := m.Admit(f)
		if due, next = m.Due(now, grace, limit); f != nil && !admitted {
			next = now
		}
	})
	return due, next
}

// Spill moves the idle entries to the index while the replica goes on. Calls must not overlap.
func (r *Replica) Spill(o stream.SpillOptions) error {
	for {
		var spill *stream.Spill
		r.Maintain(func(m *stream.Machine) { spill = m.BeginSpill(o) })
		err, done := spill.Write(), false
		r.Maintain(func(m *stream.Machine) { done = m.EndSpill(spill) })
		if done || err != nil {
			return err
		}
	}
}
