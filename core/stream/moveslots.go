package stream

import (
	"container/heap"
	"maps"
	"slices"
	"sync"

	"github.com/tidwall/btree"

	"ursula/core/stream/slot"
)

// slotMove moves slots, with their streams and metadata entries, from one machine to another. The group is blocked
// meanwhile, so it makes one pass over the names, and changes only the streams that move.
type slotMove struct {
	from, to *Machine
	ranges   map[uint64]object // live data that moved, by object
	tickets  ticketSet         // of dirty streams that moved

	dirty, cached, watched int // live entries of the queues that moved
}

// ticketSet is a bitmap of tickets, starting at first. It lets a split divide the queue of dirty streams without
// hashing each name again.
type ticketSet struct {
	first uint64
	bits  []uint64 // nil if the tickets are too sparse for a bitmap
}

// newTicketSet returns an empty set that can hold the tickets in the dirty queue. It allocates no bitmap if the tickets
// are sparse. A stream that is written continuously keeps its ticket, while others get a new one after each flush, so
// the bitmap could take gigabytes.
func newTicketSet(l *local) (t ticketSet) {
	if len(l.dirty.entries) > 0 {
		t.first = l.dirty.entries[0].ticket
		if words := (l.lastTicket-t.first)/64 + 1; words <= uint64(len(l.dirty.entries)) {
			t.bits = make([]uint64, words)
		}
	}
	return t
}

func (t *ticketSet) add(ticket uint64) {
	if t.bits != nil {
		t.bits[(ticket-t.first)/64] |= 1 << ((ticket - t.first) % 64)
	}
}

func (t *ticketSet) has(ticket uint64) bool {
	return t.bits[(ticket-t.first)/64]&(1<<((ticket-t.first)%64)) != 0
}

// moveSlots moves everything that belongs to the slots in to.share from m to to.
func (m *Machine) moveSlots(child *Machine) {
	from, l := &m.local, &child.local
	l.media, l.dropFlushed = mediaTypes{maps.Clone(from.media.known)}, from.dropFlushed
	l.lastTicket, from.scanned = from.lastTicket, scanned{}
	l.deadlines.late, l.deadlines.newest, l.deadlines.grace = from.deadlines.late, from.deadlines.newest, from.deadlines.grace
	p := &slotMove{from: m, to: child, ranges: make(map[uint64]object), tickets: newTicketSet(from)}
	var queues sync.WaitGroup
	queues.Go(p.queues)
	defer queues.Wait() // also if the index fails
	p.streams()
	from.dirty.divide(&l.dirty, p.movesDirty)
	p.pending()
	p.metadata()
	queues.Wait()
	p.sweep()
	m.shareObjects(child, p.ranges)
}

// streams divides the cache. Both groups keep all index tables, and each sees only its own rows in them. The rows that
// move are read once, to update the totals.
func (p *slotMove) streams() {
	from, to := &p.from.streams, &p.to.streams
	from.Scan(func(name Name, s *state) bool {
		if !p.moves(name) {
			return true
		}
		moved := p.move(s)
		if _, cached := from.cache.Get(name); cached {
			p.queued(s)
			to.cache.Load(name, moved)
		}
		if from.count, to.count = from.count-1, to.count+1; s.generation == 0 {
			from.sum, to.sum = from.sum-s.checksum(), to.sum+moved.checksum()
		}
		return true
	})
	from.keepCached(func(s *state) bool {
		if !p.moves(s.name) {
			return true
		}
		if s.absent {
			to.cache.Set(s.name, s)
		}
		return false
	})
	to.excess = to.countExcess()
	to.setDisk(from.disk.narrow(p.to.Group(), p.to.share))
	from.setDisk(from.disk.narrow(p.from.Group(), p.from.share))
	from.stampFloor, to.stampFloor = p.from.clock, p.from.clock // earlier checkpoints cover other slots, so the next ones must be full
}

func (p *slotMove) moves(name Name) bool { return p.to.share.HasKey(name.Affinity()) }

func (p *slotMove) movesDirty(d dirtyStream) bool {
	if p.tickets.bits == nil {
		return p.moves(d.name)
	}
	return p.tickets.has(d.ticket)
}

// move transfers a stream's share of the totals to the child, and returns the stream's state in the child.
func (p *slotMove) move(s *state) *state {
	from, to := &p.from.local, &p.to.local
	p.usage(s)
	if s.name.isInternal() {
		from.internal--
		to.internal++
	}
	if s.expiredAt != 0 {
		from.uncountExpired(s)
		to.countExpired(s.expiredAt)
	}
	if from.pins[s.id] != nil {
		p.to.Pin(s.id)
	}
	return p.moveCold(s)
}

// queued transfers the memory of a cached stream to the child's totals, and counts the stream's queue entries.
func (p *slotMove) queued(s *state) {
	from, to := &p.from.local, &p.to.local
	memory, unflushed := int64(s.hot.Size()), s.unflushed()
	from.memory, to.memory = from.memory-memory, to.memory+memory
	from.unflushed, to.unflushed = from.unflushed-unflushed, to.unflushed+unflushed
	if s.ticket != 0 {
		p.dirty++
		p.tickets.add(s.ticket)
	}
	if _, expires := s.deadline(); expires && !s.deleted {
		p.watched++
	}
	p.cached += s.cachedRanges()
}

// usage transfers a stream's bucket usage to the child.
func (p *slotMove) usage(s *state) {
	p.from.countStored(s, -s.stored())
	p.to.countStored(s, s.stored())
	p.from.local.overheads.countStream(s, -1)
	p.to.local.overheads.countStream(s, 1)
	if s.isVisible() {
		p.from.countStream(s, -1)
		p.to.countStream(s, 1)
	}
}

// moveCold returns the stream with its object numbers translated for the child, and adds its ranges to p.ranges.
func (p *slotMove) moveCold(s *state) *state {
	if len(s.cold) == 0 {
		return s
	}
	switch s.generation {
	case p.to.generation:
	case 0: // stays generation 0: the child translates the entry in the index in the same way
		s = s.clone(0)
	default:
		s = s.clone(p.to.generation)
	}
	s.cold = slices.Clone(s.cold) // snapshots share it, whatever the generation
	for i := range s.cold {
		r := &s.cold[i]
		o := p.ranges[r.object]
		o.count(s.name, s.rangeBytes(i), 1)
		p.ranges[r.object] = o
		r.object = translate(p.from.Group(), p.to.Group(), r.object)
	}
	return s
}

func (p *slotMove) pending() {
	for _, name := range p.from.pending.Keys() {
		if p.moves(name) {
			p.from.pending.Delete(name)
			p.to.pending.Set(name, struct{}{})
		}
	}
}

func (p *slotMove) metadata() {
	var kept btree.Map[string, metadataEntry]
	p.from.metadata.Scan(func(key string, e metadataEntry) bool {
		home := HomeOf(key)
		moves := home != "" && p.to.share.HasKey(slot.Home(home))
		if moves || inEachGroup(key) {
			p.to.metadata.Load(key, e)
		}
		if moves {
			p.from.local.overheads.countEntry(key, e.value, -1)
			p.to.local.overheads.countEntry(key, e.value, 1)
		} else {
			kept.Load(key, e)
		}
		return true
	})
	p.from.metadata = kept
}

// queues divides the queues of cached ranges and of deadlines, preserving their order.
func (p *slotMove) queues() {
	from, to := &p.from.local, &p.to.local
	from.cached.divide(&to.cached, func(c cachedRange) bool { return p.moves(c.name) })
	from.deadlines.divide(&to.deadlines.lazyQueue, func(d deadline) bool { return p.moves(d.name) })
}

// divide moves the entries for which moves returns true to another queue, which must be empty.
func (q *lazyQueue[T]) divide(to *lazyQueue[T], moves func(T) bool) {
	about := len(q.entries)/2 + len(q.entries)/16
	kept, given := make([]T, 0, about), make([]T, 0, about)
	for _, e := range q.entries {
		if moves(e) {
			given = append(given, e)
		} else {
			kept = append(kept, e)
		}
	}
	q.entries, to.entries = kept, given
}

// sweep recomputes the number of dead entries in each divided queue, and sweeps a queue if they are the majority.
func (p *slotMove) sweep() {
	from, to := &p.from.local, &p.to.local
	from.dirty.divideDead(&to.dirty, p.dirty)
	from.cached.divideDead(&to.cached, p.cached)
	from.deadlines.divideDead(&to.deadlines.lazyQueue, p.watched)
	for _, m := range []*Machine{p.from, p.to} {
		m.local.dirty.died(0, m.isDirty)
		m.local.cached.died(0, m.isCached)
		m.local.deadlines.died(0, func(e deadline) bool { return m.expires(e) != nil })
		heap.Init(&m.local.deadlines)
	}
}

// divideDead divides the count of dead entries between q and to. alive is the number of live entries in to.
func (q *lazyQueue[T]) divideDead(dst *lazyQueue[T], liveInDst int) {
	dst.dead = len(dst.entries) - liveInDst
	q.dead -= dst.dead
}
