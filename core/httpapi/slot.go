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
	// evictInterval is how long an evicted live read has to end by itself. Then its writes fail.
	evictInterval = 500 * time.Millisecond

	// slotWait bounds the wait for an evicted live read to end.
	slotWait = 5 * time.Second
)

// slot is a live read's share of the server's limit on live reads. At the limit, a read can be evicted in favour of
// another client. It then ends in the same way as when its permission is revoked, and its client reconnects at its last
// offset.
type slot struct {
	claim   fair.Claim
	evicted atomic.Bool

	mu       sync.Mutex
	revoked  func() // callback of Grant.Watch; nil while no watch is registered
	released bool
}

// newSlot returns a slot that holds no units of the budget yet. It modifies the grant, so that grant.Watch also reports
// an eviction, and grant.End releases the slot.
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

// take adds n units to the slot. If none are free, it evicts live reads of a client that holds more units than this
// one.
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
