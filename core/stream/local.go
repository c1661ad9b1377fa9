package stream

import "strings"

// local holds a replica's totals, work queues and caches. It is not replicated, and may differ
// between replicas. It is recomputed from the replicated state when a machine is loaded. Raft
// snapshots do not contain it, except that Snapshot.WriteLocal stores a few totals (see totals).
type local struct {
	memory    int64 // memory allocated for stream data
	unflushed int64 // bytes that are not yet in a cold object
	dirty     lazyQueue[dirtyStream]
	cached    lazyQueue[cachedRange]
	deadlines deadlines
	surplus   surplusQueue
	expired   int // expired streams in their grace period
	// internal counts the internal streams, which hold stream snapshots and forks' copies of
	// inherited bytes.
	internal      int
	overheads     overheads
	metadata      int64 // sum of MetadataMemory
	metadataBytes int64 // sum of storedMetadata
	// replacedMetadata is the size of the replaced values that the tree may still keep alive.
	replacedMetadata int64
	outbox           int64 // sum of releaseMemory
	metadataLog      metadataLog
	pins             map[uint64]*pin
	media            mediaTypes
	lastTicket       uint64
	scanned          scanned
	// unspilled is the number of entries left in the cache when spillBatch last moved idle ones to
	// disk.
	unspilled   int
	dropFlushed bool // evict bytes from memory as soon as they are flushed
	hasher      *hasher
}

// dirtyStream is an entry of the flush queue: a stream with unflushed bytes. ticket is the entry's
// serial number, which the stream also stores, in state.ticket. Once the two tickets differ, the
// entry is dead (see lazyQueue).
type dirtyStream struct {
	name   Name
	ticket uint64
}

// cachedRange is an entry of the eviction queue: a stream's flushed bytes up to a position, which
// are still in memory.
type cachedRange struct {
	name Name
	id   uint64
	to   uint64
}

// media is a content type, shared by all streams that have it.
type media struct {
	contentType string
	json        bool
}

// maxMedia bounds the number of interned content types.
const maxMedia = 256

// mediaTypes interns content types, so that streams of the same type share one value.
type mediaTypes struct{ known map[string]*media }

// of returns the interned media for a content type. If t is nil, it returns a new media without
// interning it.
func (t *mediaTypes) of(contentType string) *media {
	if t == nil {
		return &media{strings.Clone(contentType), IsJSON(contentType)}
	}
	if kept := t.known[contentType]; kept != nil {
		return kept
	}
	kept := (*mediaTypes)(nil).of(contentType)
	if t.known == nil {
		t.known = make(map[string]*media)
	}
	if len(t.known) < maxMedia {
		t.known[kept.contentType] = kept
	}
	return kept
}

// grew updates the totals after an append to s. dataBytes is the size of the data, and memoryBytes
// is the memory that was newly allocated for it. grew also queues the stream for a flush, unless it
// is queued already.
func (l *local) grew(s *state, dataBytes, memoryBytes int) {
	l.memory += int64(memoryBytes)
	l.unflushed += int64(dataBytes)
	if s.ticket == 0 {
		l.lastTicket++
		s.ticket = l.lastTicket
		l.dirty.push(dirtyStream{s.name, s.ticket})
	}
}

// flushed updates the totals and queues after n bytes of s were written to a cold object.
func (l *local) flushed(m *Machine, s *state, n int64) {
	l.unflushed -= n
	if s.hot.Start() < s.flushed() {
		l.cached.push(cachedRange{s.name, s.id, s.flushed()})
	}
	if s.unflushed() == 0 {
		s.ticket = 0
		l.dirty.addDead(1, m.isDirty)
	}
}

// forget updates the totals and queues after a stream was removed from the state.
func (l *local) forget(m *Machine, s *state) {
	if s.name.isInternal() {
		l.internal--
	}
	l.surplus.unwatch(s.name)
	l.memory -= int64(s.hot.Size())
	l.unflushed -= s.unflushed()
	if s.ticket != 0 {
		l.dirty.addDead(1, m.isDirty)
	}
	if n := s.cachedRanges(); n > 0 {
		l.cached.addDead(n, m.isCached)
	}
	if !s.deleted {
		l.uncountExpired(s)
		l.deadlines.unwatch(m, s)
	}
}

// countExpired adds one to the count of expired streams. at is the time at which the stream was
// found expired. The deadline queue keeps the latest such time, to notice when the clock is set
// back (see deadlines.rebuildIfStale).
func (l *local) countExpired(at int64) {
	l.expired++
	l.deadlines.newest = max(l.deadlines.newest, at)
}

// uncountExpired subtracts a stream from the count of expired streams, if it is recorded as
// expired.
func (l *local) uncountExpired(s *state) {
	if s.expiredAt != 0 {
		l.expired--
	}
}

func (m *Machine) isDirty(d dirtyStream) bool {
	s, ok := m.streams.cached(d.name)
	return ok && s.ticket == d.ticket
}

func (m *Machine) isCached(c cachedRange) bool {
	s, ok := m.streams.cached(c.name)
	if !ok || s.id != c.id || s.hot.Start() >= c.to {
		return false
	}
	i, _ := s.coldFrom(c.to - 1)
	return s.cold[i].to == c.to // false if a compaction has replaced the range
}

// cachedRanges returns the number of flushed ranges of s that are still at least partly in memory.
// Each of these ranges has an entry in the eviction queue (local.cached).
func (s *state) cachedRanges() (n int) {
	for i := len(s.cold) - 1; i >= 0 && s.cold[i].to > s.hot.Start(); i-- {
		n++
	}
	return n
}

// rebuild discards the totals and queues in l, and recomputes them from the machine's replicated
// state.
func (l *local) rebuild(m *Machine) {
	m.recount()
	l.queue(m)
}

// queue goes through the cached streams. It adds them to the totals of memory and unflushed bytes,
// and puts them into the flush queue and the deadline queue as needed.
func (l *local) queue(m *Machine) {
	m.streams.recountExcess()
	l.outbox = m.countOutbox()
	m.streams.eachCached(func(s *state) {
		l.memory += int64(s.hot.Size())
		l.surplus.watch(s)
		if n := s.unflushed(); n > 0 {
			l.grew(s, int(n), 0)
		}
		if !s.deleted {
			l.deadlines.watch(s)
			l.deadlines.newest = max(l.deadlines.newest, s.expiredAt)
		}
	})
}

// recount resets m.local, and recomputes the totals over all streams and metadata entries.
func (m *Machine) recount() {
	t, totals := &m.streams, m.beginRecount()
	t.sum = 0
	t.Scan(func(_ Name, s *state) bool {
		totals.add(s)
		if s.generation == 0 {
			t.sum += s.checksum()
		}
		return true
	})
	totals.end()
}

// recounter recomputes a machine's totals over all streams, except streamSet.sum.
type recounter struct {
	m *Machine
	streamTotals
}

// beginRecount resets m.local, and counts the metadata entries. The caller must add each stream
// once, and then call end.
func (m *Machine) beginRecount() *recounter {
	m.now, m.local = m.time, local{media: m.local.media}
	for _, bucket := range tree(&m.accounts).Keys() {
		a := m.mutableAccount(Name(bucket))
		a.streams, a.bytes = 0, 0
	}
	tree(&m.metadata).Scan(func(key string, e metadataEntry) bool {
		m.local.countEntry(key, e.value, 1)
		return true
	})
	m.streams.dropPreparation()
	return &recounter{m: m, streamTotals: newStreamTotals()}
}

func (c *recounter) add(s *state) { c.count(s, 1) }

func (c *recounter) end() {
	m := c.m
	m.streams.count, m.local.internal, m.local.expired = c.streams, c.internal, c.expired
	for bucket, b := range c.buckets {
		a := m.mutableAccount(Name(bucket))
		a.streams, a.bytes = b.streams, b.bytes
		m.local.overheads.count(bucket, b.overhead, 1)
	}
	for _, id := range tree(&m.objects).Keys() {
		o, _ := tree(&m.objects).Get(id)
		o.bytes, o.names = c.objects[id].bytes, c.objects[id].names
		tree(&m.objects).Set(id, o)
	}
}
