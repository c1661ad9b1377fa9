package stream

import (
	"container/heap"
	"fmt"
	"math"
	"slices"
)

// An expired stream is invisible to clients, and its name can be reused. Its state is still kept for a grace period,
// because the leader's clock may be wrong. If the clock is corrected in that time, the stream becomes visible again.

// clockCorrection is the threshold, in milliseconds, above which a backward step of time counts as a clock correction.
// Smaller steps are normal: commands are timestamped before they are ordered in the log, and the clocks of leaders
// differ.
const clockCorrection = 60 * 1000

// expire applies OpExpire: it records whether a stream has expired, and removes it after its grace period. It does
// nothing if the proposer was wrong and the stream is not due.
func (m *Machine) expire(c *Command, events []Event) (Result, []Event) {
	s, ok := m.streams.Get(c.Name)
	if !ok {
		return Result{}, events
	}
	s, events = m.recordExpiry(s, c.Now, events)
	if s.expiredAt != 0 && c.Now-s.expiredAt >= s.grace(c.Grace) {
		m.retire(m.mutable(s))
	}
	return Result{}, events
}

// recordExpiry records whether a stream has expired at now. An expired stream stays expired for later commands, even if their
// times are slightly earlier. Only a clock correction undoes the expiry.
func (m *Machine) recordExpiry(s *state, now int64, events []Event) (*state, []Event) {
	if !s.expiryOutdated(now) {
		return s, events
	}
	s = m.mutable(s)
	known := s.expiredAt != 0
	m.local.uncountExpired(s)
	m.local.deadlines.late = m.local.deadlines.late || known
	if s.expiredAt = 0; !s.expired(now) {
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

// expiryOutdated reports whether the recorded expiry of a stream is out of date at now.
func (s *state) expiryOutdated(now int64) bool {
	switch {
	case s.deleted || s.pending:
		return false
	case s.expiredAt == 0:
		return s.expired(now)
	}
	return s.expiredAt-now > clockCorrection
}

// grace returns the stream's grace period in milliseconds: its TTL or its planned lifetime, capped at most. So expired
// streams take no more space than live ones.
func (s *state) grace(maxGrace int64) int64 {
	own := s.expiry.idle()
	if s.expiry.ExpiresAt != 0 {
		own = s.expiry.ExpiresAt - s.created
	}
	return min(max(own, 0), maxGrace)
}

// nextCheck returns the next time at which OpExpire must check or remove the stream. most caps the grace period.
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

// incarnationGap is the number of incarnations per group that a restore skips. It must exceed the number of streams
// that the lost cluster may have created after its last checkpoint.
const incarnationGap = 1 << 28

// IncarnationFloor returns the number above which a restored cluster allocates incarnations. used is the highest
// incarnation that any earlier cluster is known to have allocated. random separates clusters that do not know of each
// other, such as two that were restored from copies of one directory.
func IncarnationFloor(highestUsed, random uint64) (uint64, error) {
	floor := (highestUsed/MaxGroups + 1 + incarnationGap + random%incarnationGap) * MaxGroups
	if floor > MaxIncarnation-incarnationGap*MaxGroups {
		return 0, fmt.Errorf("%w: the cluster was restored too often", ErrIncarnations)
	}
	return floor, nil
}

// AllOffsets is a position for Renew that invalidates all offsets of a stream.
const AllOffsets = math.MaxUint64

// Renew prepares a restored state for new writes: the future bytes of every stream, and all new streams, get
// incarnations above floor. Offsets up to the tail stay valid, and the offsets of lost bytes are never reused.
//
// unsure maps each stream whose last bytes may never have been committed to the position where those bytes start. They
// get new offsets too, because clients of the lost cluster may have seen other bytes there.
func (m *Machine) Renew(floor uint64, unsureFrom map[Name]uint64) {
	m.lastStream = max(m.lastStream, floor+uint64(m.Group()))
	m.update(func(*state) bool { return true }, func(s *state) {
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

// deadlines is a min-heap of the times at which cached streams may expire or reach the end of their grace period. An
// entry can be too early but never too late, because renewing a TTL only postpones the deadline. After an event that
// breaks this rule, such as a clock correction, renew rebuilds the heap.
type deadlines struct {
	lazyQueue[deadline]
	late   bool  // a clock correction has changed an expiry, so entries may be too late
	newest int64 // latest time at which a stream was found expired
	grace  int64 // the maximum grace period that the entries were computed with
}

type deadline struct {
	at   int64
	name Name
	id   uint64
}

// watch adds a stream that can expire.
func (d *deadlines) watch(s *state) {
	if at, ok := s.deadline(); ok {
		heap.Push(d, deadline{at, s.name, s.id})
	}
}

// renew rebuilds the heap if some entries may be too late.
func (d *deadlines) renew(m *Machine, now, grace int64) {
	if d.grace = max(d.grace, grace); !d.late && d.grace == grace && d.newest-now <= clockCorrection {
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

// unwatch marks the entry of a deleted stream as dead. The entry stays in the heap until it is popped or swept.
func (d *deadlines) unwatch(m *Machine, s *state) {
	if _, ok := s.deadline(); !ok {
		return
	}
	if d.died(1, func(e deadline) bool { return m.expires(e) != nil }) {
		heap.Init(d)
	}
}

// expires returns the stream of a deadline, or nil if the stream was deleted or has left the cache.
func (m *Machine) expires(e deadline) *state {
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

// lazyQueue is a FIFO queue with lazy deletion. An obsolete ("dead") entry stays in place, and all dead entries are
// removed together once they are the majority. So the length is at most twice the number of live entries plus a
// constant, and a deletion takes amortized constant time.
type lazyQueue[T any] struct {
	entries []T
	dead    int
}

// sweepFrom is the minimum number of dead entries that triggers a sweep.
const sweepFrom = 64

func (q *lazyQueue[T]) push(e T) { q.entries = append(q.entries, e) }

// shift drops the oldest entry.
func (q *lazyQueue[T]) shift() { q.entries = q.entries[1:] }

// died records that n more entries are dead, and reports whether that triggered a sweep.
func (q *lazyQueue[T]) died(n int, alive func(T) bool) (swept bool) {
	q.dead += n
	if q.dead < sweepFrom || 2*q.dead < len(q.entries) {
		return false
	}
	q.sweep(alive)
	return true
}

// sweep removes the dead entries.
func (q *lazyQueue[T]) sweep(alive func(T) bool) {
	q.entries = slices.DeleteFunc(q.entries, func(e T) bool { return !alive(e) })
	q.dead = 0
}
