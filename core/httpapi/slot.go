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
	// evictInterval is the time that an evicted live read gets to end cleanly. After that time, its writes are made to
	// fail.
	evictInterval = 500 * time.Millisecond

	// slotWait bounds the wait for an evicted live read to end.
	slotWait = 5 * time.Second
)

// slot counts one live read against the server's limit on live reads. When that limit is reached, the server may evict
// (end) a read to make room for another client's read. The evicted read ends in the same way as one whose permission is
// revoked, and its client reconnects at its last offset.
type slot struct {
	claim   fair.Claim
	evicted atomic.Bool

	mu       sync.Mutex
	revoked  func() // callback of Grant.Watch; nil while no watch is registered
	released bool
}

// newSlot returns a slot, which counts a live read against the given budget. The slot holds nothing of the budget until
// slot.take is called. newSlot also ties the slot to the grant:
//   - if the slot is evicted to make room for another read, grant.Watch reports that as a revoked permission;
//   - grant.End releases the slot.
func newSlot(of *fair.Budget, grant *access.Grant) *slot {
	s := new(slot)
	s.claim = of.Claim(grant.Client, s)
	done, watch := grant.Done, grant.Watch
	grant.Done = func() {
		if s.release(); done != nil {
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

// take counts the live read n times against the server's limit, and reports whether there was room. If there is none,
// take evicts live reads of clients that use more of the limit than this read's client. It waits up to slotWait for
// those reads to end.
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

// revoke tells the live read to end, by calling the same callback as a revoked permission would. It returns true while
// the read has not ended yet, so that the caller can try again.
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
