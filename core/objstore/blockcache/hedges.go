package blockcache

import (
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"
)

const (
	hedgeOneIn = 20 // requests
	hedgeBurst = 5  // hedges that may follow each other, after so many requests without
	samples    = 100
	classes    = 7 // by the length of a window: one chunk, up to 3, up to 7, ...
)

// hedges decide when a request takes too long, and how many more may be sent.
type hedges struct {
	mu     sync.Mutex
	recent [classes]recent
	credit int // hedges, times hedgeOneIn
}

// recent are the times that the last requests of a class took.
type recent struct {
	times []time.Duration
	next  int
}

// delay counts a request, and returns after what time it takes too long: half as long
// again as 19 of 20 take. Without that half the credit would go to answers that are on
// their way.
func (h *hedges) delay(length int64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.credit = min(h.credit+1, hedgeBurst*hedgeOneIn)
	times := slices.Clone(h.recent[class(length)].times)
	if len(times) < hedgeOneIn {
		return math.MaxInt64
	}
	slices.Sort(times)
	return times[len(times)*(hedgeOneIn-1)/hedgeOneIn] * 3 / 2
}

// spend reports whether one more request may be sent.
func (h *hedges) spend() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.credit < hedgeOneIn {
		return false
	}
	h.credit -= hedgeOneIn
	return true
}

// took notes how long a request took.
func (h *hedges) took(length int64, d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &h.recent[class(length)]
	if len(r.times) < samples {
		r.times = append(r.times, d)
		return
	}
	r.times[r.next] = d
	r.next = (r.next + 1) % samples
}

func class(length int64) int {
	return min(bits.Len64(uint64(length/chunkBytes)), classes-1)
}
