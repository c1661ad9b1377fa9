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

// errNoCandidates means that a group has unflushed bytes but returned no ranges to flush.
var errNoCandidates = errors.New("no candidates")

// reclaimer keeps the node's memory below the watermarks: it decides when to flush, and which group.
type reclaimer struct {
	budget   *Budget
	replicas *replicaSet
	evictor  *evictor
	uploads  *uploader
	roots    *rootClaimer // nil without a manifest
	trace    traceFunc
	stalled  backoff.Gate // backs off while memory is over a watermark and nothing can be flushed
}

// reclaim evicts and flushes until memory is below the watermarks or no progress is possible. It then sets the budget's
// alarm for the next wake-up.
func (c *reclaimer) reclaim(ctx context.Context) {
	for ctx.Err() == nil {
		grown := c.budget.grown.Load() // read first, so that no growth is missed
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

// shrink frees unused buffer capacity, as a last resort when this node can neither evict nor flush. That capacity
// differs between replicas, so a follower can be short of memory while the leaders are not, and therefore never flush.
// shrink reports whether memory is now at or below the evict watermark. backOff spaces out failed attempts.
func (c *reclaimer) shrink() bool {
	return !c.stalled.Closed(time.Now()) && c.evictor.free(Group.Shrink) && c.budget.Hot() <= c.budget.watermarks.Evict
}

// backOff starts a backoff when the flusher cannot free memory, because the object store fails or other nodes lead the
// groups. Usually a Kick wakes the flusher before the backoff ends. The timer is a safeguard against a missed Kick:
// above the reject watermark no appends are accepted, so the budget would never wake the flusher again.
func (c *reclaimer) backOff() {
	if now := time.Now(); !c.stalled.Closed(now) {
		c.stalled.Fail(now)
	}
}

// overWatermark reports whether a flush is needed: too many bytes are unflushed, or eviction did not free enough
// memory.
func (c *reclaimer) overWatermark(unflushed int64) bool {
	return unflushed > c.budget.watermarks.Flush || c.budget.Hot() > c.budget.watermarks.Evict
}

// fillsObject reports whether a group has enough unflushed bytes for a whole object. Such a group is flushed even
// without memory pressure. The result is always false if the store has no manifest.
func (c *reclaimer) fillsObject(r *replica) bool {
	return c.roots != nil && r != nil && r.Unflushed() >= c.uploads.objectBytes
}

// headroom returns how many bytes may be appended before the flusher must run again.
func (c *reclaimer) headroom(unflushed int64) int64 {
	watermarks := c.budget.watermarks
	headroom := min(watermarks.Flush-unflushed, watermarks.Evict-c.budget.Hot()) + 1
	if c.roots != nil {
		headroom = min(headroom, c.uploads.objectBytes) // by then, one group may have enough bytes for a whole object
	}
	return headroom
}

// pickGroup returns the node's total of unflushed bytes, and the group to flush next, or nil. That is the group with
// the most unflushed bytes among those that this node can flush. Groups with far less than an even share of the flush
// watermark are skipped: they would yield tiny objects, and not relieve pressure that comes from groups led by other
// nodes.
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

// flush uploads and commits one object with a group's unflushed bytes.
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
	slices.SortFunc(chunks, func(a, b Chunk) int { return strings.Compare(string(a.Name), string(b.Name)) }) // compaction reads them in name order
	_ = c.uploads.storeObject(ctx, r, r.NextObject(), chunks)                                                // storeObject handles errors; reclaim retries
}

// mayFlush reports whether a leader may upload objects. It first claims the group's root, which fails after a disk
// rollback. Without that check, the rolled-back node would reuse object numbers and overwrite existing objects. A
// damaged root has to be repaired by an operator, but does not block flushes.
func (c *reclaimer) mayFlush(ctx context.Context, r *replica) bool {
	if c.roots == nil {
		return true
	}
	// Claim the root of the lowest-numbered group before any other. If two copies of a data directory are running, they
	// then compete for the same root, and one copy wins all groups instead of each winning some.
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
