package stream

import (
	"container/heap"
	"maps"
	"sync"

	"ursula/core/stream/slot"
)

// slotMove moves slots, with their streams and metadata entries, from the parent of a split to the
// child. The parent's requests have to wait until the move is done, so it must be quick. slotMove
// therefore visits only the cached streams, and takes the totals of the others from a
// SplitPreparation.
type slotMove struct {
	from, to *Machine
	totals   movingTotals
	tickets  ticketSet // tickets of the moved streams that have unflushed bytes

	// dirty, cached and watched count the live entries of the moved streams in the flush, eviction
	// and deadline queues.
	dirty, cached, watched int
}

// ticketSet is a set of tickets, stored as a bitmap. A ticket is the serial number of an entry in
// the flush queue (local.dirty). Bit i stands for the ticket first+i.
//
// A split collects the tickets of the moving streams in such a set. It can then divide the flush
// queue between parent and child without hashing each stream's name again.
type ticketSet struct {
	first uint64
	bits  []uint64 // nil if the tickets are too sparse for a bitmap
}

// newTicketSet returns an empty set with space for all tickets in the flush queue.
//
// The set is a bitmap over the range from the oldest ticket to the newest. That range can be huge:
// a stream that always has unflushed bytes keeps its old ticket, while other streams get a new one
// after each flush. The bitmap could then take gigabytes. So newTicketSet allocates no bitmap if it
// would need more than one word per entry of the queue. Without a bitmap, movesDirty hashes the
// streams' names instead.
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

// moveSlots carries out a split. It moves the streams and metadata entries in the slots of
// child.share from m to the child. It also moves their part of the usage totals, and the streams'
// entries in the flush, eviction and deadline queues.
func (m *Machine) moveSlots(child *Machine) {
	from, l := &m.local, &child.local
	totals := m.streams.takeIdleTotals(m.Group(), child.Group(), child.share)
	l.media, l.dropFlushed = mediaTypes{maps.Clone(from.media.known)}, from.dropFlushed
	l.lastTicket, from.scanned = from.lastTicket, scanned{}
	l.deadlines.late, l.deadlines.newest, l.deadlines.grace = from.deadlines.late, from.deadlines.newest, from.deadlines.grace
	p := &slotMove{from: m, to: child, totals: totals, tickets: newTicketSet(from)}
	var queues sync.WaitGroup
	queues.Go(p.queues)
	p.streams()
	p.usage()
	from.dirty.divide(&l.dirty, p.movesDirty)
	p.pending()
	p.metadata()
	queues.Wait()
	p.sweep()
	m.shareObjects(child, p.totals.objects)
	for id := range from.pins { // a pin has no name, so it does not show whether its stream moves
		child.Pin(id)
	}
}

// streams moves to the child the streams that are in the child's slots.
//
// Only the entries in the cache are handed over. The index is not rewritten: both groups keep all
// index tables, and each ignores the other's streams in them.
func (p *slotMove) streams() {
	from, to := &p.from.streams, &p.to.streams
	from.keepCached(func(s *state) bool {
		if !p.moves(s.name) {
			return true
		}
		if !s.absent {
			if s.generation != 0 { // the totals already have the others
				p.totals.count(s, 1)
			}
			p.queued(s)
		}
		tree(&to.cache).Load(s.name, p.moveCold(s))
		return false
	})
	to.recountExcess()
	from.large = largeEntries{largest: from.large.largest} // its entries stay cached as idle ones
	to.setDisk(from.disk.narrow(p.to.Group(), p.to.share))
	from.setDisk(from.disk.narrow(p.from.Group(), p.from.share))
	// Both groups' slots have changed, so their next checkpoints must be full.
	from.stampFloor, to.stampFloor = p.from.logIndex, p.from.logIndex
}

func (p *slotMove) moves(name Name) bool { return p.to.share.HasKey(name.Affinity()) }

func (p *slotMove) movesDirty(d dirtyStream) bool {
	if p.tickets.bits == nil {
		return p.moves(d.name)
	}
	return p.tickets.has(d.ticket)
}

// queued is called for each cached stream that moves to the child group. It transfers the stream's
// memory use and its number of unflushed bytes from the parent's totals to the child's.
//
// It also counts the stream's live entries in the flush, eviction and deadline queues, from which
// sweep derives the dead ones.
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
	from.surplus.unwatch(s.name)
	to.surplus.watch(s)
}

// usage transfers the moving streams' part of the parent group's totals to the child group's.
func (p *slotMove) usage() {
	t := &p.totals
	p.from.streams.sum, p.to.streams.sum = p.from.streams.sum-t.parentSum, t.childSum
	p.from.addTotals(t, -1)
	p.to.addTotals(t, 1)
}

// addTotals adds the numbers of streams and the buckets' usage in t to the machine's, or subtracts
// them if sign is -1.
func (m *Machine) addTotals(t *movingTotals, sign int64) {
	m.streams.count += int(sign) * t.streams
	m.local.internal += int(sign) * t.internal
	m.local.expired += int(sign) * t.expired
	for bucket, b := range t.buckets {
		a := m.accountOf(Name(bucket))
		a.streams, a.bytes = a.streams+sign*b.streams, a.bytes+sign*b.bytes
		m.local.overheads.count(bucket, b.overhead, sign)
	}
}

// moveCold returns s with its object numbers converted to the child's (see translate).
func (p *slotMove) moveCold(s *state) *state {
	if len(s.cold) == 0 {
		return s
	}
	switch s.generation {
	case p.to.generation:
	case 0:
		// s matches its index row. The copy will too, since the child translates object numbers as
		// it reads rows.
		s = s.clone(0)
	default:
		s = s.clone(p.to.generation)
	}
	// Raft snapshots may share the slice even if they do not share s.
	s.cold = p.totals.translated(s.cold)
	return s
}

func (p *slotMove) pending() {
	for _, name := range tree(&p.from.pending).Keys() {
		if p.moves(name) {
			tree(&p.from.pending).Delete(name)
			tree(&p.to.pending).Set(name, struct{}{})
		}
	}
}

func (p *slotMove) metadata() {
	var kept sortedMap[string, metadataEntry]
	tree(&p.from.metadata).Scan(func(key string, e metadataEntry) bool {
		home := HomeOf(key)
		moves := home != "" && p.to.share.HasKey(slot.Home(home))
		if moves || inEachGroup(key) {
			tree(&p.to.metadata).Load(key, e)
		}
		if moves {
			p.from.local.countEntry(key, e.value, -1)
			p.to.local.countEntry(key, e.value, 1)
		} else {
			tree(&kept).Load(key, e)
		}
		return true
	})
	p.from.metadata = kept
}

// queues divides the eviction queue and the deadline queue between parent and child, preserving
// their order.
func (p *slotMove) queues() {
	from, to := &p.from.local, &p.to.local
	from.cached.divide(&to.cached, func(c cachedRange) bool { return p.moves(c.name) })
	from.deadlines.divide(&to.deadlines.lazyQueue, func(d deadline) bool { return p.moves(d.name) })
}

// divide moves each entry for which moves returns true from q to the queue "to". That queue must be
// empty beforehand.
func (q *lazyQueue[T]) divide(to *lazyQueue[T], moves func(T) bool) {
	about := len(q.entries)/2 + len(q.entries)/16
	kept, moved := make([]T, 0, about), make([]T, 0, about)
	for _, e := range q.entries {
		if moves(e) {
			moved = append(moved, e)
		} else {
			kept = append(kept, e)
		}
	}
	q.entries, to.entries = kept, moved
}

// sweep recounts the dead entries (see lazyQueue) in the divided queues of parent and child, and
// removes them if they are the majority.
func (p *slotMove) sweep() {
	from, to := &p.from.local, &p.to.local
	from.dirty.divideDead(&to.dirty, p.dirty)
	from.cached.divideDead(&to.cached, p.cached)
	from.deadlines.divideDead(&to.deadlines.lazyQueue, p.watched)
	for _, m := range []*Machine{p.from, p.to} {
		m.local.dirty.addDead(0, m.isDirty)
		m.local.cached.addDead(0, m.isCached)
		m.local.deadlines.addDead(0, func(e deadline) bool { return m.deadlineStream(e) != nil })
		heap.Init(&m.local.deadlines)
	}
}

// divideDead recomputes the number of dead entries in q and in dst. Call it after the divide method
// has moved entries from q to dst. liveInDst is the number of entries in dst that are not dead.
func (q *lazyQueue[T]) divideDead(dst *lazyQueue[T], liveInDst int) {
	dst.dead = len(dst.entries) - liveInDst
	q.dead -= dst.dead
}
