package cold

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/cold/manifest"
)

// errNoCandidates means that a group has unflushed bytes but returned no ranges to flush.
var errNoCandidates = errors.New("no candidates")

// reclaimer keeps the node's memory below the watermarks: it decides when to flush, and which
// group.
type reclaimer struct {
	budget   *Budget
	replicas *replicaSet
	evictor  *evictor
	uploads  *uploader
	roots    *rootClaimer // nil without a manifest
	trace    traceFunc
	pace     *pace
	jobs     *jobRunner
	stalled  backoff.Cooldown // backoff while memory is over a watermark with nothing to flush

	flushes int // number of running flushes
	// flushing is the stream bytes of the running flushes. They count as freed when the reclaimer
	// decides on another flush.
	flushing int64
}

// maxFlushes is the most groups that a node flushes at a time. Their uploads share memory (see
// uploader.share).
const maxFlushes = 8

// mayBegin reports whether another flush may begin. A store without a manifest gets one at a time,
// because it is on the members' own disks.
func (c *reclaimer) mayBegin() bool {
	return c.flushes == 0 || c.roots != nil && c.flushes < maxFlushes
}

// reclaim evicts, and starts flushes, until those will bring memory below the watermarks, no other
// flush can start, or its turn is over (see turnTime). Before it returns, it tells the Budget after
// how many more appended bytes to wake the flusher again.
func (c *reclaimer) reclaim(ctx context.Context) { c.continueTurn(ctx, time.Now()) }

// continueTurn is reclaim for a turn that began at the given time. Each flush calls it when it
// ends, so a turn goes on while Flusher.Run holds back new ones (see sweepTurn).
func (c *reclaimer) continueTurn(ctx context.Context, began time.Time) {
	for ctx.Err() == nil {
		// Read before memory is measured, so that the alarm set below misses no append.
		grown := c.budget.grown.Load()
		c.evictor.free(Group.Evict)
		unflushed, fullest, busy := c.pickGroup()
		c.pace.update(unflushed, grown, c.replicas.all)
		if !c.overWatermark(unflushed) && !c.fillsObject(fullest) {
			c.budget.alarmAt(grown + c.headroom(unflushed))
			c.stalled.Succeed()
			return
		}
		if fullest == nil && busy || !c.mayBegin() { // the end of a job wakes the flusher
			c.budget.alarmAt(grown + c.budget.targets().Flush/64 + 1)
			return
		}
		if fullest == nil || c.uploads.putsBlocked(fullest, time.Now()) {
			if c.shrink() {
				continue
			}
			c.budget.alarmAt(grown + c.budget.targets().Flush/64 + 1)
			c.backOff()
			return
		}
		if time.Since(began) >= turnTime {
			c.budget.alarmAt(grown) // at once
			return
		}
		c.flush(ctx, fullest, func() { c.continueTurn(ctx, began) })
	}
}

// shrink frees memory by moving unflushed bytes to smaller buffers. It returns true if that has
// brought memory down to the evict watermark. It does nothing during the pause that follows a
// failed attempt to free memory (see backOff).
//
// Shrinking is the last resort when the node can neither evict nor flush. A follower may need it,
// because its buffers can have more unused capacity than the leader's. The follower then runs short
// of memory first. It cannot flush, because only leaders do, and the leader sees no reason to flush
// yet.
func (c *reclaimer) shrink() bool {
	return !c.stalled.Paused(time.Now()) && c.evictor.free(Group.Shrink) && c.budget.Hot() <= c.budget.targets().Evict
}

// backOff sets a timer after which the flusher tries again to free memory. Call it when no memory
// can be freed, because the object store fails or other nodes lead the groups.
//
// The timer is a safety net: usually Flusher.Kick wakes the flusher sooner. But if one call of Kick
// were missed, the flusher could sleep forever. New appends would not wake it once memory is above
// the reject watermark, because the node then rejects them.
func (c *reclaimer) backOff() {
	if now := time.Now(); !c.stalled.Paused(now) {
		c.stalled.Fail(now)
	}
}

// overWatermark reports whether a flush is needed: too many bytes are unflushed, or eviction did
// not free enough memory.
func (c *reclaimer) overWatermark(unflushed int64) bool {
	return unflushed-c.flushing > c.budget.targets().Flush || c.budget.Hot()-c.flushing > c.budget.targets().Evict
}

// fillsObject reports whether a group has enough unflushed bytes to fill an object. Such a group is
// flushed even if memory is below the watermarks. This rule applies only to a store with a
// manifest, where the next checkpoint would upload those bytes anyway. For other stores the result
// is false.
func (c *reclaimer) fillsObject(r *replica) bool {
	return c.roots != nil && r != nil && r.Unflushed() >= c.uploads.objectBytes
}

// headroom returns how many more bytes can be appended before a flush or an eviction may be needed.
// The argument is the node's total of unflushed bytes.
func (c *reclaimer) headroom(unflushed int64) int64 {
	watermarks := c.budget.targets()
	headroom := min(watermarks.Flush-unflushed, watermarks.Evict-c.budget.Hot()) + c.flushing + 1
	if c.roots != nil {
		// By then, one group may have enough bytes for a whole object.
		headroom = min(headroom, c.uploads.objectBytes)
	}
	return headroom
}

// pickGroup returns the node's total of unflushed bytes, and the group to flush next, or nil. Among
// the groups that this node can flush, it picks the one with the most unflushed bytes.
//
// It skips groups with few unflushed bytes, because flushing one would create a tiny object and
// free little memory. To qualify, a group needs more unflushed bytes than (flush watermark / number
// of groups on the node) / 4. If the store has a manifest, a group also qualifies if its unflushed
// bytes fill an object.
//
// So pickGroup may find no group even if the total is above the flush watermark. Most unflushed
// bytes are then in groups that this node cannot flush, for example because other nodes lead them.
// busy reports whether it has skipped a group only because another job is using it.
func (c *reclaimer) pickGroup() (total int64, fullest *replica, busy bool) {
	now, most := time.Now(), c.budget.targets().Flush/int64(4*max(len(c.replicas.all), 1))
	if c.roots != nil {
		most = min(most, c.uploads.objectBytes-1)
	}
	for _, r := range c.replicas.all {
		n := r.Unflushed()
		total += n
		switch {
		case n <= most || !r.Leads() || r.backoff.Closed(now) || r.puts.Paused(now):
		case r.storing.held() || r.awaitsClaim():
			busy = true
		default:
			most, fullest = n, r
		}
	}
	return total, fullest, busy
}

// objectsToFlush returns how many objects a group's next flush has: as many as the group fills and
// may upload at a time. A store without a manifest gets one at a time, because it is on the
// members' own disks.
func (c *reclaimer) objectsToFlush(r *replica) int64 {
	if !c.fillsObject(r) {
		return 1
	}
	return max(min(r.Unflushed()/c.uploads.objectBytes, c.uploads.concurrency(r)), 1)
}

// flush starts a job that uploads and commits some of a group's unflushed bytes, and then calls
// next.
func (c *reclaimer) flush(ctx context.Context, r *replica, next func()) {
	if !c.mayFlush(ctx, r) || !r.storing.tryLock() {
		return
	}
	objects := c.objectsToFlush(r)
	chunks := r.Candidates(objects * c.uploads.objectBytes)
	if len(chunks) == 0 {
		r.storing.unlock()
		r.commitFailed(errNoCandidates)
		return
	}
	ctx, end := c.trace(ctx, r.ID())
	ctx, job := c.pace.begin(ctx, pacer.Flush, min(r.Unflushed(), objects*c.uploads.objectBytes))
	size := sizeOfChunks(chunks)
	// Compaction later reads an object's chunks in name order.
	slices.SortFunc(chunks, func(a, b Chunk) int { return strings.Compare(string(a.Name), string(b.Name)) })
	var drafts []draft
	for ; len(chunks) > 0; objects-- {
		d := draft{object: r.NextObject(), chunks: chunks}
		chunks = nil
		if objects > 1 {
			d.chunks, chunks = splitChunks(d.chunks, uint64(c.uploads.objectBytes))
		}
		drafts = append(drafts, d)
	}
	uploads := c.uploads.begin(ctx, r.ID(), drafts)
	c.flushes, c.flushing = c.flushes+1, c.flushing+size
	c.jobs.start(func() {
		_ = c.uploads.await(ctx, r, uploads) // await handles errors; reclaim retries
		c.flushes, c.flushing = c.flushes-1, c.flushing-size
		r.storing.unlock()
		job.End()
		end()
		next()
	})
}

// mayFlush reports whether this node may upload objects for a group. With a manifest, the node must
// first claim the group's root (see rootClaimer), so mayFlush tries that.
//
// The claim protects the store after a disk rollback. A node with a rolled-back disk does not know
// the objects that it uploaded last, so it could reuse their numbers and overwrite them. But the
// claim fails if the root includes commands that the node lacks, and the node then uploads nothing.
//
// If the claim fails because the root is damaged, mayFlush still returns true. Flushes thus
// continue until an operator repairs the root.
func (c *reclaimer) mayFlush(ctx context.Context, r *replica) bool {
	if c.roots == nil {
		return true
	}
	// Always claim the root of the lowest-numbered group first. This matters if two nodes run on
	// copies of the same data directory. A node stops when the other node wins a claim against it.
	// With a fixed order, both compete for the same root first, so one stops and the other goes on.
	// With different orders, each could win one root and lose another, and both would stop.
	if first, now := c.replicas.all[0], time.Now(); first != r && !first.backoff.Closed(now) && !first.puts.Paused(now) {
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
