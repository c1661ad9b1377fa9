package stream

import (
	"container/heap"
	"fmt"
	"math"
	"slices"

	"ursula/core/base/invariants"
)

// An expired stream is invisible to clients, and its name can be reused. Its state is still kept
// for a grace period, because the leader's clock may be wrong. If the clock is corrected in that
// time, the stream becomes visible again.

// clockCorrection is the largest backward step of time between commands that counts as normal, in
// milliseconds. After a larger step, the machine concludes that a wrong clock was corrected. Small
// backward steps occur because commands are timestamped before they are ordered in the log, and the
// clocks of leaders differ.
const clockCorrection = 60 * 1000

// expire applies OpExpire: it records whether a stream has expired, and removes it after its grace
// period. It also expires the producers of a closed stream. It does nothing if no step is due at
// the command's timestamp.
func (m *Machine) expire(c *Command, events []Event) (Result, []Event) {
	s, ok := m.streams.Get(c.Name)
	if !ok {
		return Result{}, events
	}
	s, events = m.recordExpiry(m.expireProducers(s, c.Now), c.Now, events)
	if s.expiredAt != 0 && c.Now-s.expiredAt >= s.grace(c.Grace) {
		m.retire(m.mutable(s))
	}
	return Result{}, events
}

// recordExpiry updates s.expiredAt, which records whether the stream has expired. Use the returned
// state in place of s, because it may be a copy.
//
// Once the expiry is recorded, later commands treat the stream as expired, even if their timestamps
// are slightly before the stream's deadline. The expiry is undone only if the clock is set back by
// more than clockCorrection.
func (m *Machine) recordExpiry(s *state, now int64, events []Event) (*state, []Event) {
	if !s.expiryOutdated(now) {
		return s, events
	}
	s = m.mutable(s)
	known := s.expiredAt != 0
	m.local.uncountExpired(s)
	m.local.deadlines.late = m.local.deadlines.late || known
	s.expiredAt = 0
	if !s.expired(now) {
		m.countStream(s, 1) // a clock correction has undone the expiry
		return s, append(events, createdEvent(s, nil))
	}
	s.expiredAt = max(now, 1)
	m.local.countExpired(s.expiredAt)
	if !known {
		m.countStream(s, -1)
		events = append(events, goneEvent(s))
	}
	return s, events
}

// expiryOutdated reports whether s.expiredAt must be updated at time now. That is so in two cases:
//   - The stream has expired, but that is not recorded yet.
//   - The expiry is recorded, but the clock has since been set back by more than clockCorrection.
func (s *state) expiryOutdated(now int64) bool {
	switch {
	case s.deleted || s.pending:
		return false
	case s.expiredAt == 0:
		return s.expired(now)
	}
	return s.expiredAt-now > clockCorrection
}

// grace returns the stream's grace period in milliseconds, which is at most maxGrace. For a stream
// with a TTL, the period is that TTL. For a stream with a fixed expiry time, it is the time from
// creation to expiry. An expired stream is thus kept no longer than it was meant to live, so that
// expired streams take no more space than live ones.
func (s *state) grace(maxGrace int64) int64 {
	own := s.expiry.idle()
	if s.expiry.ExpiresAt != 0 {
		own = s.expiry.ExpiresAt - s.created
	}
	return min(max(own, 0), maxGrace)
}

// nextCheck returns the next time at which the stream needs an OpExpire, to update its expiry or to
// remove it. maxGrace caps the grace period.
func (s *state) nextCheck(now, maxGrace int64) int64 {
	switch at, _ := s.deadline(); {
	case s.expiryOutdated(now):
		return now
	case s.expiredAt != 0:
		return s.expiredAt + s.grace(maxGrace)
	default:
		return at
	}
}

// incarnationGap is how many incarnation numbers each group skips after a restore. The original
// cluster may have created streams after its last checkpoint, and the restored cluster must not
// reuse their incarnations. So the gap must exceed the number of such streams in any one group.
const incarnationGap = 1 << 28

// IncarnationFloor returns the number above which a restored cluster allocates incarnations.
// highestUsed is the highest incarnation that any earlier cluster is known to have allocated.
//
// A random amount is added to the floor, because two clusters may be restored from copies of the
// same data. Both have the same highestUsed, and would otherwise allocate the same incarnations to
// different streams.
func IncarnationFloor(highestUsed, random uint64) (uint64, error) {
	floor := (highestUsed/MaxGroups + 1 + incarnationGap + random%incarnationGap) * MaxGroups
	if floor > MaxIncarnation-incarnationGap*MaxGroups {
		return 0, fmt.Errorf("%w: the cluster was restored too often", ErrIncarnations)
	}
	return floor, nil
}

// AllOffsets is a special position in the map unsureFrom of Machine.Renew. It makes Renew
// invalidate all existing offsets of the stream that maps to it.
const AllOffsets = math.MaxUint64

// Renew prepares a restored state for new writes. A restore may lose the last bytes of a stream.
// New bytes will then take their positions, but must not get their offsets, which clients may still
// hold.
//
// An offset consists of a position and an incarnation. So Renew gives each stream a new
// incarnation, which is used only in the offsets of bytes that are appended from now on. Offsets up
// to the stream's tail stay valid, except in the streams that unsureFrom lists (see below).
//
// The new incarnations, and those of streams that are created later, are above floor. No earlier
// cluster has used such an incarnation (see IncarnationFloor).
//
// A state that is recovered from a node's log can include a last entry that the original cluster
// never committed. unsureFrom lists the streams that such an entry appended to, with the position
// at which its bytes start. Those bytes get new offsets too, because clients of the original
// cluster may have seen other bytes at the same positions.
//
// Like Reconcile, Renew also renews every sliding TTL at the time now. So the time that the restore
// has taken until then does not count against the TTL.
func (m *Machine) Renew(floor uint64, unsureFrom map[Name]uint64, now int64) {
	if invariants.Enabled && m.streams.idle != nil {
		defer m.checkTotals(m.totals())
	}
	m.lastStream = max(m.lastStream, floor+uint64(m.Group()))
	m.updateAll(func(s *state) bool { return !s.name.isRefRow() }, func(s *state) {
		s.touched = max(s.touched, now)
		m.lastStream += MaxGroups
		position, ok := unsureFrom[s.name]
		if position == AllOffsets {
			s.history = &OffsetHistory{To: MaxOffset, Incarnation: m.lastStream}
			return
		}
		if !ok || position > s.tail {
			position = s.tail
		}
		s.renew(position, m.lastStream)
	})
}

// deadlines is a min-heap of the times at which cached streams expire or reach the end of their
// grace period.
//
// A time in the heap may be earlier than the stream's real deadline, because renewing a TTL does
// not update the heap. That is harmless: Machine.Due checks the stream, and inserts it again with
// the correct time.
//
// A time in the heap must never be later than the real deadline, or the stream's OpExpire would
// come too late. A real deadline can move to an earlier time if the clock is set back, or if the
// maximum grace period is reduced. deadlines.rebuildIfStale then rebuilds the heap.
type deadlines struct {
	lazyQueue[deadline]
	// late means that a clock correction has changed an expiry: times in the heap may be later than
	// the real deadlines.
	late bool
	// newest is the highest expiredAt of the streams; a time far before it means that the clock was
	// set back.
	newest int64
	// grace is the highest maximum grace period with which a time in the heap may have been
	// computed.
	grace int64
}

type deadline struct {
	at   int64
	name Name
	id   uint64
}

// watch adds a stream's deadline to the heap, if the stream can expire.
func (d *deadlines) watch(s *state) {
	if at, ok := s.deadline(); ok {
		heap.Push(d, deadline{at, s.name, s.id})
	}
}

// rebuildIfStale rebuilds the heap if a time in it may be later than the stream's real deadline,
// because the stream's OpExpire would then come too late. That can happen for two reasons:
//   - The clock was set back (see clockCorrection).
//   - The maximum grace period, which is the argument grace, was reduced.
func (d *deadlines) rebuildIfStale(m *Machine, now, grace int64) {
	d.grace = max(d.grace, grace)
	if !d.late && d.grace == grace && d.newest-now <= clockCorrection {
		return
	}
	*d = deadlines{grace: grace}
	m.streams.eachCached(func(s *state) {
		if _, ok := s.deadline(); ok && !s.deleted {
			d.push(deadline{s.nextCheck(now, grace), s.name, s.id})
		}
		if !s.expiryOutdated(now) {
			d.newest = max(d.newest, s.expiredAt)
		}
	})
	heap.Init(d)
}

// unwatch counts the heap entry of a deleted stream as dead (see lazyQueue). The entry stays in the
// heap until it is popped, or until all dead entries are swept.
func (d *deadlines) unwatch(m *Machine, s *state) {
	if _, ok := s.deadline(); !ok {
		return
	}
	if d.addDead(1, func(e deadline) bool { return m.deadlineStream(e) != nil }) {
		heap.Init(d)
	}
}

// deadlineStream returns the stream that the heap entry e refers to. It returns nil if the entry is
// dead, because the stream was deleted or is no longer cached.
func (m *Machine) deadlineStream(e deadline) *state {
	if s, ok := m.streams.cached(e.name); ok && s.id == e.id && !s.deleted {
		return s
	}
	return nil
}

// Len implements heap.Interface.
func (d *deadlines) Len() int { return len(d.entries) }

// Less implements heap.Interface.
func (d *deadlines) Less(i, j int) bool { return d.entries[i].at < d.entries[j].at }

// Swap implements heap.Interface.
func (d *deadlines) Swap(i, j int) {
	d.entries[i], d.entries[j] = d.entries[j], d.entries[i]
}

// Push implements heap.Interface.
func (d *deadlines) Push(x any) { d.push(x.(deadline)) }

// Pop implements heap.Interface.
func (d *deadlines) Pop() any {
	n := len(d.entries) - 1
	last := d.entries[n]
	d.entries = d.entries[:n]
	return last
}

// lazyQueue is a FIFO queue with lazy deletion. A deleted entry is only counted as dead, and stays
// in place. All dead entries are removed together (swept) once they make up half of the queue. So
// the length is at most twice the number of live entries plus a constant, and a deletion takes
// amortized constant time.
type lazyQueue[T any] struct {
	entries []T
	dead    int
}

// sweepFrom is the minimum number of dead entries at which a lazyQueue sweeps them.
const sweepFrom = 64

func (q *lazyQueue[T]) push(e T) { q.entries = append(q.entries, e) }

// shift drops the oldest entry.
func (q *lazyQueue[T]) shift() { q.entries = q.entries[1:] }

// addDead records that n more entries are dead. Once enough are dead (see lazyQueue and sweepFrom),
// it removes all entries for which alive returns false. It reports whether it did so.
func (q *lazyQueue[T]) addDead(n int, alive func(T) bool) (swept bool) {
	q.dead += n
	if q.dead < sweepFrom || 2*q.dead < len(q.entries) {
		return false
	}
	q.sweep(alive)
	return true
}

func (q *lazyQueue[T]) sweep(alive func(T) bool) {
	q.entries = slices.DeleteFunc(q.entries, func(e T) bool { return !alive(e) })
	q.dead = 0
}
