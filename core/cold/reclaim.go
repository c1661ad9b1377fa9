package cold

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
)

// errNoCandidates says that a group with unflushed bytes offered none of them.
var errNoCandidates = errors.New("no candidates")

// reclaimer keeps the node's memory below the watermarks: it decides when to flush, and which group.
type reclaimer struct {
	budget   *Budget
	replicas *replicaSet
	evictor  *evictor
	uploads  *uploader
	roots    *rootClaimer // nil without a manifest
	trace    traceFunc
	stalled  backoff.Gate // pressed, and nothing to be done about it
}

// reclaim evicts and flushes until the budget is content or nothing helps, and
// sets the alarm for the next time.
func (c *reclaimer) reclaim(ctx context.Context) {
	for ctx.Err() == nil {
		grown := c.budget.grown.Load() // before looking, so that no growth is missed
		c.evictor.free(Group.Evict)
		unflushed, fullest := c.pickGroup()
		if !c.overWatermark(unflushed) && !c.fillsObject(fullest) {
			c.budget.alarmAt(grown + c.headroom(unflushed))
			c.stalled.Succeed()
			return
		}
		if fullest == nil || c.uploads.putsBlocked(time.Now()) {
			if c.shrink() {
				continue
			}
			c.budget.alarmAt(grown + c.budget.watermarks.Flush/64 + 1)
			c.backOff()
			return
		}
		c.flush(ctx, fullest)
	}
}

// shrink is the last resort when nothing can be evicted or flushed here, and reports whether it
// brought memory down to the evict watermark. Partly filled chunks differ between replicas, so the
// leaders may see no pressure and never flush. The pause of backOff spaces out the failed attempts.
func (c *reclaimer) shrink() bool {
	return !c.stalled.Closed(time.Now()) && c.evictor.free(Group.Shrink) && c.budget.Hot() <= c.budget.watermarks.Evict
}

// backOff starts a pause while the flusher can do nothing: the object store fails, or other
// nodes lead the groups. Kick ends the pause early. The pause guards against a missing
// Kick: beyond the reject watermark no growth would wake the flusher again.
func (c *reclaimer) backOff() {
	if now := time.Now(); !c.stalled.Closed(now) {
		c.stalled.Fail(now)
	}
}

// overWatermark says that bytes have to be flushed: too many are unflushed, or
// evicting did not free enough memory.
func (c *reclaimer) overWatermark(unflushed int64) bool {
	return unflushed > c.budget.watermarks.Flush || c.budget.Hot() > c.budget.watermarks.Evict
}

// fillsObject says that a group has enough unflushed bytes for a whole object. With a manifest these
// are flushed without pressure.
func (c *reclaimer) fillsObject(r *replica) bool {
	return c.roots != nil && r != nil && r.Unflushed() >= c.uploads.objectBytes
}

// headroom is how many bytes may be added before something has to be done.
func (c *reclaimer) headroom(unflushed int64) int64 {
	watermarks := c.budget.watermarks
	headroom := min(watermarks.Flush-unflushed, watermarks.Evict-c.budget.Hot()) + 1
	if c.roots != nil {
		headroom = min(headroom, c.uploads.objectBytes) // a group may fill an object
	}
	return headroom
}

// pickGroup sums up what is unflushed on the node, and finds the group with most
// of it among those that this node can flush. A group with much less than its
// share is not worth an object: then the pressure comes from groups that other
// nodes lead.
func (c *reclaimer) pickGroup() (int64, *replica) {
	now, total := time.Now(), int64(0)
	most, fullest := c.budget.watermarks.Flush/int64(4*max(len(c.replicas.all), 1)), (*replica)(nil)
	if c.roots != nil {
		most = min(most, c.uploads.objectBytes-1)
	}
	for _, r := range c.replicas.all {
		n := r.Unflushed()
		total += n
		if n > most && r.Leads() && !r.backoff.Closed(now) && !r.compactionPending {
			most, fullest = n, r
		}
	}
	return total, fullest
}

// flush moves one object's worth of a group's bytes out of the log's care.
func (c *reclaimer) flush(ctx context.Context, r *replica) {
	if !c.mayFlush(ctx, r) {
		return
	}
	chunks := r.Candidates(c.uploads.objectBytes)
	if len(chunks) == 0 {
		r.commitFailed(errNoCandidates)
		return
	}
	ctx, end := c.trace(ctx, r.ID())
	defer end()
	slices.SortFunc(chunks, func(a, b Chunk) int { return strings.Compare(string(a.Name), string(b.Name)) }) // as compaction reads them
	_ = c.uploads.storeObject(ctx, r, r.NextObject(), chunks)                                                // the next look tells
}

// mayFlush reports whether a leader may put objects. It claims the root first, because another
// history has other objects under the same keys. A damaged root, which waits for the operator,
// does not hold up flushes.
func (c *reclaimer) mayFlush(ctx context.Context, r *replica) bool {
	if c.roots == nil {
		return true
	}
	// Copies of a directory claim the first group first, so that one of them gets all groups.
	if first := c.replicas.all[0]; first != r && !first.backoff.Closed(time.Now()) {
		if term := first.Term(); term != 0 {
			c.roots.tryClaim(ctx, first, term)
		}
	}
	term := r.Term()
	if term == 0 || ctx.Err() != nil {
		return false
	}
	err := c.roots.claimRoot(ctx, r, term)
	return err == nil && r.Term() == term || errors.Is(err, manifest.ErrDamaged)
}
