package httpapi

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"ursula/core/store"
)

const (
	// freeBody is the size up to which bodies are not counted. The number of connections
	// bounds their memory.
	freeBody = 4 << 10

	// smallBody is the size up to which bodies may use all of the memory. Larger ones
	// together may use three quarters.
	smallBody = 64 << 10
)

// memory is the budget of all request bodies, or of all responses. When it is used up, it
// evicts transfers that have stalled.
type memory struct {
	kind       string
	stall      time.Duration // without progress, after which a transfer may be evicted
	all, large *semaphore.Weighted
	size       int64
	wait       time.Duration // longest wait for memory

	mu       sync.Mutex
	arriving list.List // of *arrival, by the time of their last progress
}

func newMemory(kind string, size int64, wait, stall time.Duration) *memory {
	return &memory{
		kind: kind, stall: stall,
		all: semaphore.NewWeighted(size), large: semaphore.NewWeighted(largeShare(size)),
		size: size, wait: wait,
	}
}

func largeShare(size int64) int64 { return size - size/4 }

// share is the memory of one body or response. The zero value has none.
type share struct {
	memory     *memory
	all, large int64 // taken from each semaphore
	long       bool  // larger than smallBody
	arrival    *arrival
}

// arrival is a body or response that holds memory while it is transferred. Its fields are
// guarded by memory.mu.
type arrival struct {
	source   interrupter
	weight   int64 // of its share
	progress time.Time
	place    *list.Element // in memory.arriving; nil after an eviction
}

var errEvicted = fmt.Errorf("%w: others needed the memory of a body that stalled", store.ErrUnavailable)

// interrupter is a transfer that another goroutine can end.
type interrupter interface{ Interrupt() }

// raise grows the share to n bytes. It waits for memory, up to memory.wait.
func (s *share) raise(ctx context.Context, n int64) error {
	if n <= freeBody {
		return nil
	}
	if s.long {
		n = min(n, largeShare(s.memory.size))
		if err := s.take(ctx, s.memory.large, &s.large, n); err != nil {
			return err
		}
	}
	return s.take(ctx, s.memory.all, &s.all, min(n, s.memory.size))
}

func (s *share) take(ctx context.Context, from *semaphore.Weighted, has *int64, wants int64) error {
	n := wants - *has
	if n <= 0 {
		return nil
	}
	if !from.TryAcquire(n) {
		if s.arrived() { // a transfer that waits for memory has not stalled
			return errEvicted
		}
		if !s.memory.await(ctx, from, n) {
			return fmt.Errorf("%w: too many %s in flight", store.ErrUnavailable, s.memory.kind)
		}
	}
	*has = wants
	return nil
}

// rounds is how often a wait for memory looks for stalled transfers.
const rounds = 4

// await waits for n bytes, and evicts stalled transfers for them.
func (m *memory) await(ctx context.Context, from *semaphore.Weighted, n int64) bool {
	for range rounds {
		m.evictStalled(n)
		round, cancel := context.WithTimeout(ctx, m.wait/rounds)
		err := from.Acquire(round, n)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// evictStalled interrupts stalled transfers that hold n bytes together.
func (m *memory) evictStalled(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	late := time.Now().Add(-m.stall)
	for n > 0 {
		e := m.arriving.Front()
		if e == nil || e.Value.(*arrival).progress.After(late) {
			return
		}
		a := m.arriving.Remove(e).(*arrival)
		a.place = nil
		a.source.Interrupt()
		n -= a.weight
	}
}

// advance records progress of the transfer. After the first call it may be evicted, if
// source is an interrupter.
func (s *share) advance(source any) {
	if s.all == 0 {
		return
	}
	m := s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.arrival == nil {
		if in, ok := source.(interrupter); ok {
			s.arrival = &arrival{source: in}
			s.arrival.place = m.arriving.PushBack(s.arrival)
		}
	}
	if a := s.arrival; a != nil && a.place != nil {
		a.weight, a.progress = s.all, time.Now()
		m.arriving.MoveToBack(a.place)
	}
}

// arrived ends the transfer, which cannot be evicted from now on. It reports whether it
// was.
func (s *share) arrived() (evicted bool) {
	if s.arrival == nil {
		return false
	}
	m := s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.arrival.place == nil {
		return true
	}
	m.arriving.Remove(s.arrival.place)
	s.arrival = nil
	return false
}

// release returns all memory.
func (s *share) release() {
	s.arrived()
	if s.all > 0 {
		s.memory.all.Release(s.all)
	}
	if s.large > 0 {
		s.memory.large.Release(s.large)
	}
	s.all, s.large = 0, 0
}
