package blockcache

import (
	"context"
	"errors"
	"io"
	"math/bits"
	"slices"
	"sync"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// hedged is a call to the store whose request is sent again if it is slow. The first request is
// never given up, so a slow store still completes it. Hedges take turns, so at most two requests
// are in flight.
type hedged[T any] struct {
	cache   *Cache
	length  int64 // length of the response; 0 for Stat
	space   int64 // memory that a hedge needs
	request func(context.Context) (T, error)
	awaited func() bool     // reports whether somebody waits for the result
	joined  <-chan struct{} // signals that awaited may have become true
}

type response[T any] struct {
	value    T
	err      error
	answered bool // another request would get the same
	took     time.Duration
}

// do returns the first answer, or else the error of the first request. No request outlasts it.
func (h *hedged[T]) do(ctx context.Context) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	policy, began := &h.cache.hedges, time.Now()
	firstEnded, other := make(chan struct{}), make(chan response[T], 1)
	slow := time.AfterFunc(policy.delay(h.length), func() {
		r := h.hedge(ctx, firstEnded)
		if r.answered {
			cancel()
		}
		other <- r
	})
	r := h.send(ctx)
	if !slow.Stop() {
		close(firstEnded)
		if r.answered {
			cancel()
		}
		if second := <-other; second.answered && !r.answered {
			r = second
		}
	}
	if r.err == nil {
		policy.observe(h.length, time.Since(began), r.took)
	}
	return r.value, r.err
}

func (h *hedged[T]) send(ctx context.Context) response[T] {
	began := time.Now()
	value, err := h.request(ctx)
	answered := err == nil || err == io.EOF || errors.Is(err, objstore.ErrNotFound)
	return response[T]{value, err, answered, time.Since(began)}
}

// hedge sends the early hedge and then the late ones, until one is answered. It begins none after
// the first request has ended.
func (h *hedged[T]) hedge(ctx context.Context, firstEnded <-chan struct{}) (r response[T]) {
	c := h.cache
	for n := 0; n <= lateHedges; n++ {
		var ok, spare bool
		if n > 0 {
			if ok, spare = h.awaitNeed(firstEnded); !ok {
				return r
			}
		} else if c.hedges.spend() {
			ok, spare = c.reserveHedge(h.space)
		}
		// A turn ends by cancellation, because a deadline would count against the store.
		turn, end := context.WithCancel(ctx)
		timer := time.AfterFunc(c.hedges.turn(h.length, n), end)
		if ok {
			c.count.Hedges.Add(1)
			r = h.send(turn)
			c.releaseHedge(h.space, spare)
		}
		if !r.answered {
			select {
			case <-turn.Done():
			case <-firstEnded:
			}
		}
		timer.Stop()
		end()
		if r.answered || ctx.Err() != nil {
			break
		}
	}
	return r
}

// awaitNeed takes the memory for a late hedge, once somebody waits for the result and there is
// room. It gives up when the first request ends.
func (h *hedged[T]) awaitNeed(firstEnded <-chan struct{}) (ok, spare bool) {
	for {
		select {
		case <-firstEnded:
			return false, false
		default:
		}
		var retry <-chan time.Time
		if h.awaited() {
			if ok, spare = h.cache.reserveHedge(h.space); ok {
				return ok, spare
			}
			retry = time.After(memoryPause)
		}
		select {
		case <-firstEnded:
		case <-h.joined:
		case <-retry:
		}
	}
}

// reserveHedge takes the memory for a hedge. Read-ahead can fill the memory with windows that wait
// behind the slow one, so one hedge at a time may use spare memory, beyond the budget.
func (c *Cache) reserveHedge(space int64) (ok, spare bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return false, false
	case c.reserve(space, true):
		return true, false
	case c.spareInUse:
		return false, false
	}
	c.spareInUse = true
	return true, true
}

func (c *Cache) releaseHedge(space int64, spare bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if spare {
		c.spareInUse = false
	} else {
		c.used -= space
	}
}

const (
	hedgeOneIn = 20      // at most one request in this many gets an early hedge
	hedgeBurst = 5       // maximum burst of hedges
	hedgeFirst = 2       // hedges that a new cache may send before it has earned any
	lateHedges = 4       // further hedges of a call that somebody waits for; they need no credit
	slowRate   = 8 << 20 // bytes a second: about a tenth of what one request gets from S3
	samples    = 100
	classes    = 8 // Stat, and windows by their length: one chunk, up to 3, up to 7, ...
)

// memoryPause is how often a late hedge looks for memory.
const memoryPause = 100 * time.Millisecond

// hedges decides when a request is slow enough to be hedged, and limits the rate of hedges.
type hedges struct {
	mu     sync.Mutex
	recent [classes]recent
	credit int // hedges, times hedgeOneIn
}

// recent is a ring buffer of a size class's latest request durations.
type recent struct {
	times []time.Duration
	next  int
	last  time.Duration // latency of the last answered request, without the wait before a hedge
}

// delay counts a request, and returns how long to wait before hedging it: 1.5 times the 95th
// percentile. Without that margin, the credit would be spent on responses that are about to arrive.
// Until there are enough samples, it returns a time that a healthy store hardly ever takes.
func (h *hedges) delay(length int64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.credit = min(h.credit+1, hedgeBurst*hedgeOneIn)
	times := slices.Clone(h.recent[class(length)].times)
	if len(times) < hedgeOneIn {
		return longestHealthy(length)
	}
	slices.Sort(times)
	return times[len(times)*(hedgeOneIn-1)/hedgeOneIn] * 3 / 2
}

func longestHealthy(length int64) time.Duration {
	return ask.HedgeDelay + time.Duration(length)*time.Second/slowRate
}

// turn returns how long hedge n of a call may take before the next is due. That is at least twice
// what the store has last taken, so a store that is slow for everybody gets no late hedges.
func (h *hedges) turn(length int64, n int) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	usual := max(longestHealthy(length), h.recent[class(length)].last)
	return backoff.Schedule{First: 2 * usual, Longest: 8 * usual}.Pause(n + 1)
}

// spend takes the credit for one hedge, and reports whether there was enough.
func (h *hedges) spend() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.credit < hedgeOneIn {
		return false
	}
	h.credit -= hedgeOneIn
	return true
}

// observe records how long a call has taken, and how long the request that answered it.
func (h *hedges) observe(length int64, d, request time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &h.recent[class(length)]
	r.last = request
	if len(r.times) < samples {
		r.times = append(r.times, d)
		return
	}
	r.times[r.next] = d
	r.next = (r.next + 1) % samples
}

func class(length int64) int {
	if length == 0 {
		return 0
	}
	return min(1+bits.Len64(uint64(length/chunkBytes)), classes-1)
}
