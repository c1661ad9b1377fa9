package httpapi

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/fair"
	"ursula/core/httpapi/access"
)

const (
	// evictInterval is the pause between the calls that tell an evicted live read to end (see
	// slot.revoke). The first call lets the read end cleanly. Later calls make the read's writes to
	// its client fail.
	evictInterval = 500 * time.Millisecond

	// slotWait bounds the wait for an evicted live read to end.
	slotWait = 5 * time.Second
)

// slot is one live read's share of the server's limit on live reads. (It is unrelated to the hash
// slots of stream names.)
//
// At the limit, the server may evict (end) a read to make room for another client's read. The
// evicted read ends as if its permission had been revoked, and its client reconnects at its last
// offset.
type slot struct {
	claim   fair.Claim
	evicted atomic.Bool

	mu sync.Mutex
	// revoked is the callback that the read has passed to Grant.Watch, which ends the read; nil if
	// there is none.
	revoked  func()
	released bool
}

// newSlot returns a slot for a live read. The read does not count against the given budget until
// slot.take is called.
//
// newSlot also modifies the grant in two ways:
//   - The callback that the read registers with grant.Watch now also runs if the server evicts the
//     read. So the read handles an eviction like a revoked permission.
//   - grant.End now also releases the slot.
func newSlot(of *fair.Budget, grant *access.Grant) *slot {
	s := new(slot)
	s.claim = of.Claim(grant.Client, s)
	done, watch := grant.Done, grant.Watch
	grant.Done = func() {
		s.release()
		if done != nil {
			done()
		}
	}
	grant.Watch = func(live bool, revoked func()) func() {
		s.set(revoked)
		if watch == nil {
			return s.unset
		}
		stop := watch(live, func() { s.revoke() })
		return func() { stop(); s.unset() }
	}
	return s
}

// take reserves n units of the budget that was passed to newSlot, and reports whether it succeeded.
// A read of one stream needs one unit. A request that follows many streams may need more (see
// follow.Size.Slots).
//
// If too few units are free, take evicts live reads of clients that hold more units than this
// read's client. It waits up to slotWait for those reads to end.
func (s *slot) take(ctx context.Context, n int) bool {
	if s.claim.TryGrow(int64(n)) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, slotWait)
	defer cancel()
	return s.claim.Seize(ctx, int64(n))
}

// Evict implements fair.Holder.
func (s *slot) Evict() bool {
	if !s.evicted.Swap(true) {
		go func() {
			for s.revoke() {
				time.Sleep(evictInterval)
			}
		}()
	}
	return true
}

// revoke tells the live read to end, as if its permission had been revoked. It returns true if the
// read still holds its slot, and Evict then calls revoke again later. One call may not be enough,
// because the read may be blocked in a write, or may not have registered its callback with
// Grant.Watch yet.
func (s *slot) revoke() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.revoked != nil {
		s.revoked()
	}
	return !s.released
}

func (s *slot) set(revoked func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revoked = revoked
}

func (s *slot) unset() { s.set(nil) }

func (s *slot) release() {
	s.claim.Release()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
}
