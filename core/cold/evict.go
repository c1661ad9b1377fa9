package cold

import (
	"context"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
)

// evictPause is the delay after a round that found nothing to evict. The stream bytes in memory
// (hot bytes) then still exceed Watermarks.Evict, so without the delay each append would start
// another round.
const evictPause = 10 * time.Millisecond

// evictor frees memory by evicting flushed bytes or by shrinking buffers. It never accesses the
// object store. It is safe for concurrent use.
type evictor struct {
	budget *Budget
	groups func() []Group // sorted by ID
	count  *FlushStats
	next   atomic.Uint64 // index of the group at which the next round starts
}

// run evicts whenever the hot bytes exceed the evict watermark, until ctx is done. It has its own
// goroutine, so eviction continues while flushes wait for the object store. Flushed bytes
// therefore cannot use up the memory for hot bytes, and appends are rejected only if flushing falls
// behind.
func (e *evictor) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.budget.full:
		}
		if !e.free(Group.Evict) && e.budget.Hot() > e.budget.targets().Evict {
			_ = backoff.Sleep(ctx, evictPause) // the select handles cancellation
		}
	}
}

// smallestEviction is the fewest bytes that freeRound asks a group to free, unless fewer remain to
// be freed. Without this minimum, a small excess of memory would be divided into tiny parts, one
// for each group.
const smallestEviction = 64 << 10

// free frees memory if the hot bytes exceed the evict watermark, and reports whether it freed any.
// It calls the given method, Group.Evict or Group.Shrink, on the groups. It aims for halfway
// between the flush and evict watermarks, so that the evict watermark is not exceeded again at
// once.
func (e *evictor) free(method func(Group, int64) int64) (some bool) {
	watermarks := e.budget.targets()
	if e.budget.Hot() <= watermarks.Evict {
		return false
	}
	groups := e.groups()
	target := watermarks.Flush + (watermarks.Evict-watermarks.Flush)/2
	for excess := e.budget.Hot() - target; excess > 0; some = true {
		freed := e.freeRound(groups, method, excess)
		e.count.EvictedBytes.Add(freed)
		if freed == 0 {
			break
		}
		excess -= freed
	}
	return some
}

// freeRound asks the groups in turn to free an equal part of the excess bytes, and returns the
// number of bytes freed. It asks each group at most once, and stops when enough is freed. The next
// round resumes after the last group asked.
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
