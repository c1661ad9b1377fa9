package httpapi

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"ursula/core/base/fair"
	"ursula/core/base/quota"
	"ursula/core/store"
)

const (
	// freeBody is the size up to which a body is not charged to the memory budget. The connection
	// limit bounds the total memory of such bodies.
	freeBody = 4 << 10

	// smallBody is the size up to which a body may use any part of the memory budget. All larger
	// bodies together may use only three quarters of it, which leaves room for small ones.
	smallBody = 64 << 10
)

// memory is the memory budget of all request bodies, or of all responses. When the budget is used
// up, a request that needs memory evicts (aborts) uploads or downloads: stalled ones, and those of
// the clients that use the most memory.
type memory struct {
	kind       string        // what the budget is for, and the flag that sets it, for refusals
	stall      time.Duration // a transfer may be evicted after this long without progress
	all, large *fair.Budget
	wait       time.Duration  // longest wait for memory
	lowMemory  func() bool    // Options.Short; may be nil
	waiting    *quota.Counter // Options.Waiting
	windows    *quota.Counter // reservation.window of the requests that wait for memory

	mu sync.Mutex // lock order: a budget's lock first, then mu
	// active holds each *transfer that is waiting for its client; the least recent progress comes
	// first.
	active list.List
}

// These are the values of memory.kind.
const (
	requestBodies = "request bodies in flight (--max-inflight-bytes)"
	answerBodies  = "answers in flight (--max-answer-bytes)"
)

func newMemory(kind string, size int64, wait, stall time.Duration) *memory {
	return &memory{kind: kind, stall: stall, all: fair.New(size), large: fair.New(size - size/4), wait: wait}
}

// reservation is the memory reserved for one request body or response. The zero value holds none.
type reservation struct {
	memory     *memory
	client     string    // the client whose memory use this counts towards (access.Grant.Client)
	all, large int64     // bytes taken from memory.all and memory.large
	isLarge    bool      // larger than smallBody
	noWait     bool      // growTo returns errWouldBlock instead of waiting
	noQueue    bool      // growTo waits only for the transfers that it evicts
	window     int       // bytes that net/http may receive for the request while growTo waits
	transfer   *transfer // nil until the reservation exceeds freeBody
}

// transfer represents an upload or download that has reserved memory. It is the only part of a
// reservation that other requests may access. A request that needs the memory uses the transfer to
// evict (abort) the upload or download.
type transfer struct {
	memory     *memory
	all, large fair.Claim

	// Guarded by memory.mu.
	source   interrupter // what an eviction interrupts; nil while the transfer cannot be evicted
	evicted  bool
	weight   int64 // bytes reserved, as of the last markProgress
	progress time.Time
	element  *list.Element // entry in memory.active, or nil
}

var errEvicted = store.Unavailable("other requests needed the memory of this one " +
	"(--max-inflight-bytes for request bodies, --max-answer-bytes for answers)")

var errLowMemory = store.Unavailable("the server is short of memory")

// errWouldBlock makes an event loop pass a request to a goroutine. No client sees it.
var errWouldBlock = errors.New("the request would block its event loop")

// interrupter is an upload or download that another goroutine can abort, to free its memory.
// Interrupt must not block.
type interrupter interface{ Interrupt() }

// interruptFunc adapts a function to the interrupter interface.
type interruptFunc func()

// Interrupt calls f.
func (f interruptFunc) Interrupt() { f() }

// Evict implements fair.Holder.
func (t *transfer) Evict() bool {
	t.memory.mu.Lock()
	defer t.memory.mu.Unlock()
	return t.evict()
}

// evictIfActive is like Evict, but spares a transfer that is waiting for the server and not for its
// client.
func (t *transfer) evictIfActive() bool {
	t.memory.mu.Lock()
	defer t.memory.mu.Unlock()
	if t.element == nil {
		return t.evicted
	}
	return t.evict()
}

// evict aborts the upload or download, unless it currently cannot be interrupted (t.source is nil).
// It reports whether the transfer has been evicted, by this call or an earlier one. The caller
// holds memory.mu.
func (t *transfer) evict() bool {
	if t.source != nil {
		t.source.Interrupt()
		t.evicted = true
		t.stop()
	}
	return t.evicted
}

// stop protects the transfer from eviction, and takes it off the list that is searched for stalled
// transfers (memory.active). It does not stop the upload or download itself. The caller holds
// memory.mu.
func (t *transfer) stop() {
	if t.element != nil {
		t.memory.active.Remove(t.element)
	}
	t.source, t.element = nil, nil
}

// reset sets how the transfer is evicted: an eviction calls source.Interrupt. If source is nil, the
// transfer cannot be evicted. In both cases, the transfer does not count as stalled until the next
// call of markProgress.
//
// If the transfer has already been evicted, reset ignores source and returns true.
func (t *transfer) reset(source interrupter) (evicted bool) {
	t.memory.mu.Lock()
	defer t.memory.mu.Unlock()
	t.stop()
	if !t.evicted {
		t.source = source
	}
	return t.evicted
}

// growTo grows the reservation to n bytes. It waits for memory, up to memory.wait.
func (s *reservation) growTo(ctx context.Context, n int64) error {
	if n <= freeBody {
		return nil
	}
	m := s.memory
	if s.transfer == nil {
		if m.lowMemory != nil && m.lowMemory() {
			return errLowMemory
		}
		t := &transfer{memory: m}
		t.all, t.large, s.transfer = m.all.Claim(s.client, t), m.large.Claim(s.client, t), t
	}
	if s.isLarge {
		n = min(n, m.large.Size())
		if err := s.take(ctx, &s.transfer.large, &s.large, n); err != nil {
			return err
		}
	}
	return s.take(ctx, &s.transfer.all, &s.all, min(n, m.all.Size()))
}

// tryGrowTo is growTo without a wait. It reports whether the reservation has grown to n bytes.
func (s *reservation) tryGrowTo(ctx context.Context, n int64) bool {
	noWait := s.noWait
	s.noWait = true
	err := s.growTo(ctx, n)
	s.noWait = noWait
	return err == nil
}

// shrinkTo releases what the reservation holds above n bytes.
func (s *reservation) shrinkTo(n int64) {
	if s.all > n {
		s.transfer.all.Shrink(n)
		s.all = n
	}
	if s.large > n {
		s.transfer.large.Shrink(n)
		s.large = n
	}
}

func (s *reservation) take(ctx context.Context, claim *fair.Claim, has *int64, wants int64) error {
	n := wants - *has
	if n <= 0 {
		return nil
	}
	if claim.TryGrow(n) {
		*has = wants
		return nil
	}
	if s.noWait {
		return errWouldBlock
	}
	err := s.whileWaiting(ctx, func(ctx context.Context) {
		if s.noQueue || s.window > 0 && !s.memory.windows.Take(s.window, 0) {
			if s.memory.seize(ctx, claim, n) {
				*has = wants
			}
			return
		}
		defer s.memory.windows.Release(s.window)
		if s.isLarge {
			if !s.memory.waiting.Take(int(n), 0) {
				return
			}
			defer s.memory.waiting.Release(int(n))
		}
		if s.memory.await(ctx, claim, n) {
			*has = wants
		}
	})
	if err == nil && *has < wants {
		err = store.Unavailable("too many " + s.memory.kind)
	}
	return err
}

// whileWaiting calls wait, a function that blocks until the server has a free resource, such as
// memory. s.transfer must not be nil, so growTo must have been called with more than freeBody
// bytes.
//
// The client is not to blame for this delay, so the request that holds the reservation does not
// count as stalled meanwhile. The request can still be evicted in favour of a client that uses less
// memory. An eviction cancels the context passed to wait, and whileWaiting then returns errEvicted.
// Without an eviction, it returns ctx.Err().
func (s *reservation) whileWaiting(ctx context.Context, wait func(context.Context)) error {
	evictable, cancel := context.WithCancel(ctx)
	defer cancel()
	if !s.transfer.reset(interruptFunc(cancel)) {
		wait(evictable)
	}
	if s.endTransfer() {
		return errEvicted
	}
	return ctx.Err()
}

// evictionRounds is the number of rounds into which a wait for memory is divided. Each round looks
// again for uploads or downloads to evict.
const evictionRounds = 4

// await waits until it can reserve n more bytes for the claim. It returns false if that takes
// longer than m.wait, or if ctx ends.
//
// To free memory, await aborts other uploads or downloads. It works in evictionRounds rounds of
// equal length. Each round first aborts transfers that have stalled. After a fifth of the round, it
// also aborts transfers of clients that use more memory than the claim's client. That second step
// is delayed because, in a burst of requests, the transfers that it would abort finish by
// themselves in a moment.
func (m *memory) await(ctx context.Context, claim *fair.Claim, n int64) bool {
	for i := 0; i < evictionRounds && ctx.Err() == nil; i++ {
		m.evictStalled(n)
		round, cancel := context.WithTimeout(ctx, m.wait/evictionRounds)
		grown := claim.Grow(round, n, m.wait/evictionRounds/5)
		cancel()
		if grown {
			return true
		}
	}
	return false
}

// seize is like await, but does not queue. It succeeds only if memory is free, or can be freed by
// evicting clients that use more.
func (m *memory) seize(ctx context.Context, claim *fair.Claim, n int64) bool {
	m.evictStalled(n) // for the client's next attempt
	ctx, cancel := context.WithTimeout(ctx, m.wait/evictionRounds)
	defer cancel()
	return claim.Seize(ctx, n)
}

// evictStalled aborts stalled transfers, starting with the one that has been stalled longest. It
// stops once the aborted transfers hold n bytes in total, or when no stalled transfer is left.
func (m *memory) evictStalled(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	late := time.Now().Add(-m.stall)
	for n > 0 {
		e := m.active.Front()
		if e == nil || e.Value.(*transfer).progress.After(late) {
			return
		}
		t := e.Value.(*transfer)
		t.evict()
		n -= t.weight
	}
}

// markProgress records that the upload or download has made progress, and so is not stalled.
//
// source is what the request may block on next: usually the request body that it reads, or the
// connection that it writes to. If source implements interrupter, the request can be evicted from
// now on. Another request that needs the memory may then call source.Interrupt.
func (s *reservation) markProgress(source any) {
	if s.all == 0 {
		return
	}
	m, t := s.memory, s.transfer
	m.mu.Lock()
	defer m.mu.Unlock()
	if in, ok := source.(interrupter); ok && t.element == nil && !t.evicted {
		t.source, t.element = in, m.active.PushBack(t)
	}
	if t.element != nil {
		t.weight, t.progress = s.all, time.Now()
		m.active.MoveToBack(t.element)
	}
}

// endTransfer records that the request is no longer blocked on an upload or download. Until the
// next call of markProgress, other requests cannot abort it to get its memory. endTransfer returns
// true if the request has already been aborted in that way.
func (s *reservation) endTransfer() (evicted bool) {
	// A request that never waits is never evicted.
	return s.transfer != nil && !s.noWait && s.transfer.reset(nil)
}

// isEvicted reports whether another request has aborted this one to get its memory.
func (s *reservation) isEvicted() bool {
	if s.transfer == nil {
		return false
	}
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	return s.transfer.evicted
}

func (s *reservation) release() {
	if s.transfer == nil {
		return
	}
	s.endTransfer()
	s.transfer.all.Release()
	if s.large > 0 {
		s.transfer.large.Release()
	}
	s.all, s.large, s.transfer = 0, 0, nil
}
