package cold

import (
	"context"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
)

// evictPause follows a round that found nothing to evict. Without it, each append would start one.
const evictPause = 10 * time.Millisecond

// evictor frees the memory of hot bytes without a request to the object store. It is safe for concurrent use.
type evictor struct {
	budget *Budget
	groups func() []Group // sorted by ID
	count  *flushCounters
	next   atomic.Uint64 // where the next round of evicting begins
}

// run keeps hot bytes below the evict watermark while Flusher.Run waits for the object store. Eviction
// needs no request, so appends are refused only if flushing falls behind.
func (e *evictor) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.budget.full:
		}
		if !e.free(Group.Evict) && e.budget.Hot() > e.budget.watermarks.Evict {
			_ = backoff.Sleep(ctx, evictPause) // the select notices the end
		}
	}
}

// smallestEviction is the least that a group is asked to evict, so that a small
// excess is not taken from every group in crumbs.
const smallestEviction = 64 << 10

// free frees memory with Group.Evict or Group.Shrink when the evict watermark is passed: down to
// half way between it and the flush watermark, so that it is not back at once. It reports whether
// it freed any.
func (e *evictor) free(method func(Group, int64) int64) (some bool) {
	watermarks := e.budget.watermarks
	if e.budget.Hot() <= watermarks.Evict {
		return false
	}
	groups := e.groups()
	target := watermarks.Flush + (watermarks.Evict-watermarks.Flush)/2
	for excess := e.budget.Hot() - target; excess > 0; some = true {
		freed := e.freeRound(groups, method, excess)
		e.count.evict.Add(freed)
		if freed == 0 {
			break
		}
		excess -= freed
	}
	return some
}

// freeRound asks each group once for its share of the excess, beginning with
// the group after the one that it stopped at last, and returns what was freed.
func (e *evictor) freeRound(groups []Group, method func(Group, int64) int64, excess int64) int64 {
	share := max(excess/int64(max(len(groups), 1)), smallestEviction)
	freed := int64(0)
	for range groups {
		if freed >= excess {
			break
		}
		freed += method(groups[(e.next.Add(1)-1)%uint64(len(groups))], min(share, excess-freed))
	}
	return freed
}
