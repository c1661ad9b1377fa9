package cold

import (
	"context"
	"maps"
	"slices"
	"time"

	"ursula/core/base/backoff"
)

// evictPause follows a round that found nothing to evict. Without it, each append would start one.
const evictPause = 10 * time.Millisecond

// evict keeps hot bytes below the evict watermark while Run waits for the object store. Eviction
// needs no request, so appends are refused only if flushing falls behind.
func (f *Flusher) evict(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.budget.full:
		}
		if !f.free(Group.Evict) && f.budget.Hot() > f.budget.watermarks.Evict {
			_ = backoff.Sleep(ctx, evictPause) // the select notices the end
		}
	}
}

// known returns the groups in the order of their IDs.
func (f *Flusher) known() (groups []Group) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(f.groups)) {
		groups = append(groups, f.groups[id])
	}
	return groups
}

// smallestEviction is the least that a group is asked to evict, so that a small
// excess is not taken from every group in crumbs.
const smallestEviction = 64 << 10

// free frees memory with Group.Evict or Group.Shrink when the evict watermark is passed: down to
// half way between it and the flush watermark, so that it is not back at once. It reports whether
// it freed any.
func (f *Flusher) free(method func(Group, int64) int64) (some bool) {
	watermarks := f.budget.watermarks
	if f.budget.Hot() <= watermarks.Evict {
		return false
	}
	groups := f.known()
	target := watermarks.Flush + (watermarks.Evict-watermarks.Flush)/2
	for excess := f.budget.Hot() - target; excess > 0; some = true {
		freed := f.freeRound(groups, method, excess)
		f.count.evict.Add(freed)
		if freed == 0 {
			break
		}
		excess -= freed
	}
	return some
}

// freeRound asks each group once for its share of the excess, beginning with
// the group after the one that it stopped at last, and returns what was freed.
func (f *Flusher) freeRound(groups []Group, method func(Group, int64) int64, excess int64) int64 {
	share := max(excess/int64(max(len(groups), 1)), smallestEviction)
	freed := int64(0)
	for range groups {
		if freed >= excess {
			break
		}
		freed += method(groups[(f.evictNext.Add(1)-1)%uint64(len(groups))], min(share, excess-freed))
	}
	return freed
}
