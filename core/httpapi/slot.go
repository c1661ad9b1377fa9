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

// slot is what one live read holds of the server's limit on live reads. When that limit is reached, a read can be
// evicted to make room for another client's read. An evicted read ends as if its permission were revoked, and its
// client reconnects at its last offset.
type slot struct {
	claim   fair.Claim
	evicted atomic.Bool

	mu       sync.Mutex
	revoked  func() // callback of Grant.Watch; nil while no watch is registered
	released bool
}

// newSlot returns an empty slot in the given budget; slot.take fills it. newSlot also changes the grant in two ways:
// grant.Watch reports an eviction of the slot as a revocation, and grant.End releases the slot.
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

// take adds n units of the budget to the slot, and reports whether it succeeded. If too few units are free, it evicts
// live reads of clients that hold more units than this slot's client, and waits up to slotWait for them to end.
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

// revoke calls the read's revocation callback. It returns false once the read has ended.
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
