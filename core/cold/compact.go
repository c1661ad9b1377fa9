package cold

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/compaction"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// idlePlanInterval is the interval between compaction plans for a group whose state does not
// change. It can be long, because a new plan for an unchanged state rarely finds anything to
// compact.
const idlePlanInterval = time.Hour

// Compaction holds the settings for compacting cold objects in a store without a manifest. If
// Options.Manifest is set, these settings are ignored, and compaction uses the checkpoint interval.
type Compaction struct {
	// Interval is the time between compaction plans for a group that changes; 0 means
	// DefaultInterval.
	Interval time.Duration
	// Shared means that other nodes also read the objects, and Reader.Pin does not cover their
	// reads.
	Shared bool
}

// movedGrace is the longest time for which an object's deletion is delayed after compaction has
// copied its ranges elsewhere (see keepMoved). Followers and edge servers may still be about to
// read the old object. The delay applies only to a store without a manifest.
const movedGrace = time.Minute

func compactionOf(o *Options) Compaction {
	switch {
	case o.Manifest != nil:
		return Compaction{Interval: o.Manifest.Interval}
	case o.Compact != nil:
		return Compaction{min(cmp.Or(o.Compact.Interval, DefaultInterval), MaxInterval), o.Compact.Shared}
	}
	return Compaction{}
}

// compactor copies live ranges into new objects, from objects that are small, sparse (mostly
// unused) or stale (holding deleted bytes).
type compactor struct {
	settings    Compaction // the zero value disables compaction
	schedule    erasureSchedule
	hasManifest bool
	store       objstore.Store
	reader      *Reader
	replicas    *replicaSet
	uploads     *uploader
	slots       *jobSlots              // shared with the backupLoader and the scrubber
	movable     func(group uint32) int // see Options.Movable
	maxBytes    func(group uint32) int // see Options.CompactedBytes
	log         *slog.Logger
	count       *FlushStats
	pace        *pace
	now         func() time.Time // see Options.Now
}

// compactionState is the compactor's state for one group.
type compactionState struct {
	due time.Time // when to plan the next compaction
	// planned is the applied log index when a plan last found nothing to compact; 0 if the group
	// has no log.
	planned     uint64
	plannedAt   time.Time
	joinsAt     time.Time // plans before this time do not search for ranges to join
	erasureScan erasureScan
	plainSizes  plainSizes
}

// nextDue returns when the next compaction is due, or the zero time if there is none or no slot is
// free.
func (c *compactor) nextDue(now time.Time) (at time.Time) {
	if r := c.nextToCompact(now); r != nil && !c.slots.full() {
		at = r.compaction.due
	}
	return at
}

// nextToCompact returns the group with the earliest compaction deadline among those that can be
// compacted now, or nil.
func (c *compactor) nextToCompact(now time.Time) (next *replica) {
	if c.settings.Interval == 0 {
		return nil
	}
	for _, r := range c.replicas.all {
		if c.mayBegin(r, now) && (next == nil || r.compaction.due.Before(next.compaction.due)) {
			next = r
		}
	}
	return next
}

// mayBegin reports whether a group can upload and commit an object now.
func (c *compactor) mayBegin(r *replica, now time.Time) bool {
	return c.mayStore(r) && !r.backoff.Closed(now) && !c.uploads.putsBlocked(r, now)
}

// mayStore reports whether this node leads a group, and has claimed its root in this term if there
// is a manifest.
func (c *compactor) mayStore(r *replica) bool {
	return r.inClaimedTerm() || !c.hasManifest && r.Leads()
}

// frozenGroup is an immutable view of a group's state, for use without the lock. It includes a
// Pin, so that the objects which this state references are not deleted while the job reads them.
type frozenGroup struct {
	at      time.Time
	applied uint64 // the state includes at least the commands up to this log index
	pin     *Pin
	state   *stream.Snapshot
}

// startDue starts a job for the group whose compaction is most overdue, if a slot is free.
func (c *compactor) startDue(ctx context.Context) {
	now := time.Now()
	r := c.nextToCompact(now)
	if r == nil || now.Before(r.compaction.due) || c.slots.full() {
		return
	}
	s := &r.compaction
	idle := s.planned != 0 && r.Applied() == s.planned && now.Before(s.plannedAt.Add(idlePlanInterval))
	if idle && !s.erasureScan.due(c.now()) {
		s.due = now.Add(c.settings.Interval)
		return
	}
	c.slots.start(func() { c.compact(ctx, r) })
}

// compact is the job that writes a group's next compacted object. A group's objects are searched
// for deleted bytes before they are compacted. So if objects are still waiting for that search, the
// job searches a batch of them instead.
func (c *compactor) compact(ctx context.Context, r *replica) {
	if !c.mayBegin(r, time.Now()) {
		return
	}
	// The claim may end during the fence, and the search would then miss the root's tables.
	if r.compaction.erasureScan.due(c.now()) && (!c.fence(ctx, r) || !c.mayStore(r)) {
		return
	}
	l := c.freeze(r)
	if l.state.Unfinished() != 0 {
		l.state.Release()
		l.pin.Release()
		finished := c.finishObject(ctx, r)
		if !finished || !c.mayStore(r) {
			return
		}
		l = c.freeze(r)
	}
	r.beginErasureScan(c.schedule, c.now(), l.state)
	if len(r.compaction.erasureScan.left) > 0 {
		c.scanBatch(ctx, r, l)
		return
	}
	term := r.Term()
	ranges, sources, err := c.readRanges(ctx, r, l)
	if err != nil || len(ranges) == 0 {
		c.pauseCompaction(ctx, r, err)
		return
	}
	if r.beginStoring(ctx) != nil {
		return
	}
	defer r.endStoring()
	if r.Term() != term || !c.mayStore(r) || c.uploads.putsBlocked(r, time.Now()) {
		c.pauseCompaction(ctx, r, nil)
		return
	}
	if command, ok := c.putRanges(ctx, r, ranges, sources); ok {
		c.keepMoved(r, sources)
		defer c.beginMovedGrace(r, sources)
		c.commitRanges(ctx, r, command)
	}
}

func (c *compactor) freeze(r *replica) frozenGroup {
	return frozenGroup{time.Now(), r.Applied(), c.reader.Pin(r.ID()), r.Freeze()}
}

// finishObject waits for the commit that is under way, so that a plan does not take its object for
// a small or sparse one. If the object is still unfinished then, its other pieces will never come,
// and a fence finishes it. finishObject reports whether that succeeded.
func (c *compactor) finishObject(ctx context.Context, r *replica) bool {
	if r.beginStoring(ctx) != nil {
		return false
	}
	state := r.Freeze()
	abandoned := state.Unfinished() != 0
	state.Release()
	r.endStoring()
	return !abandoned || c.fence(ctx, r)
}

// fence commits a fence, and reports whether that succeeded.
func (c *compactor) fence(ctx context.Context, r *replica) bool {
	if r.beginStoring(ctx) != nil {
		return false
	}
	defer r.endStoring()
	if err := r.fence(ctx); err != nil {
		r.commitFailed(err)
		return false
	}
	return true
}

// readRanges plans a group's next compacted object, reads the ranges for it, and releases l. It
// also returns the objects that have those ranges now.
func (c *compactor) readRanges(ctx context.Context, r *replica, l frozenGroup) (ranges []coldobject.Range, sources []uint64, err error) {
	e := &r.compaction.erasureScan
	marks := e.planning()
	if !c.hasManifest {
		// With a manifest, objects also hold checkpoint tables, which Plan would take for unused
		// bytes.
		marks.Size = r.compaction.plainSizes.lookup(ctx, source{c.store, r.ID()}, l.state.ObjectSize)
	}
	emptied := false // no readable stale object has live ranges
	noJoins := time.Now().Before(r.compaction.joinsAt)
	var pause time.Duration // delay before the next search for ranges to join
	err = r.jobs.call(func() (err error) {
		defer l.pin.Release()
		var plan []compaction.Copy
		if plan, pause, err = c.plan(ctx, r.ID(), l.state, marks, noJoins); err != nil {
			l.state.Release()
			return err
		}
		from := copier{source: source{c.store, r.ID()}, sizes: sizesIn(l.state, plan)}
		sources = slices.Sorted(maps.Keys(from.sizes))
		// Plan takes stale objects first.
		emptied = !slices.ContainsFunc(sources, func(object uint64) bool { return marks.Stale[object] })
		l.state.Release()
		l.state, marks.Size = nil, nil // free the state before the slow reads
		if plan, err = c.limitToDiskSpace(r.ID(), plan, marks.Stale); err != nil {
			return err
		}
		ctx, job := c.pace.begin(ctx, pacer.Compaction, plannedBytes(plan))
		defer job.End()
		ranges, err = from.read(objstore.ReadOnce(ctx), plan, maxCopied)
		return err
	})
	e.clean = emptied && len(e.failed) == 0 // for scrubber.awaitCopies
	if pause > 0 {
		r.compaction.joinsAt = time.Now().Add(pause)
	}
	if err == nil && len(ranges) == 0 && !e.retry() {
		r.compaction.planned, r.compaction.plannedAt = l.applied, l.at
	}
	return ranges, sources, err
}

// plan plans a compaction, as a paced job. It also returns the result of indexedView.pause.
func (c *compactor) plan(ctx context.Context, group uint32, state *stream.Snapshot, marks compaction.Marks, noJoins bool) ([]compaction.Copy, time.Duration, error) {
	ctx, job := c.pace.begin(ctx, pacer.Compaction, compaction.MaxBytes)
	defer job.End()
	v := &indexedView{Snapshot: state, index: indexesOf(ctx, source{c.store, group}, state), job: job, noJoins: noJoins}
	plan := compaction.Plan(v, c.now().UnixMilli(), marks, c.maxBytes(group))
	return plan, v.pause(), v.err()
}

var errNoDiskSpace = errors.New("the disk lacks space for the entries of the streams that would move")

// limitToDiskSpace shortens a compaction plan to fit the free space on the local disk. Moving a
// range takes disk space, because the stream's entry is rewritten in the stream index.
//
// A shortened plan creates a small object, which the next compaction would copy again. That cost is
// justified only to remove deleted bytes. So a plan is shortened only if it copies from stale
// objects, and at least one of its copies fits. For any other plan that does not fit, the error is
// errNoDiskSpace.
func (c *compactor) limitToDiskSpace(group uint32, plan []compaction.Copy, stale map[uint64]bool) ([]compaction.Copy, error) {
	if c.movable == nil || len(plan) == 0 {
		return plan, nil
	}
	switch n := c.movable(group); {
	case n >= len(plan):
		return plan, nil
	case n > 0 && stale[plan[0].Extents[0].Object]:
		return plan[:n], nil
	}
	return nil, errNoDiskSpace
}

func plannedBytes(plan []compaction.Copy) (n int64) {
	for _, c := range plan {
		n += int64(c.To() - c.From)
	}
	return n
}

// sizesIn returns the sizes of the objects that a plan reads from.
func sizesIn(state *stream.Snapshot, plan []compaction.Copy) map[uint64]int64 {
	sizes := make(map[uint64]int64)
	for _, c := range plan {
		for _, p := range c.Extents {
			sizes[p.Object] = state.ObjectSize(p.Object)
		}
	}
	return sizes
}

// nextObject allocates the number of an object that is copied from the given ones.
func (c *compactor) nextObject(r *replica, sources []uint64) uint64 {
	for _, object := range sources {
		if r.compaction.erasureScan.marks.Stale[object] {
			return c.schedule.successor(coldobject.Of(r.ID(), object), r.NextObject)
		}
	}
	return r.NextObject()
}

// putRanges packs and uploads a compaction's object. If that succeeds, it returns the command to
// commit.
//
// The group's state accepts objects only in increasing order of their numbers. It would reject this
// object if a flush with a higher number were committed first. So the caller must hold r.storing
// until the commit.
func (c *compactor) putRanges(ctx context.Context, r *replica, ranges []coldobject.Range, sources []uint64) (command stream.Flush, ok bool) {
	id, size := coldobject.ID{Group: r.ID(), Object: c.nextObject(r, sources)}, int64(0)
	for _, each := range ranges {
		size += int64(each.To - each.From)
	}
	var object *coldobject.Object
	err := r.jobs.call(func() (err error) {
		ctx, job := c.pace.begin(ctx, pacer.Compaction, size)
		defer job.End()
		if object, command, err = c.uploads.pack(ctx, id, ranges); err != nil {
			return err
		}
		ranges = nil // a compressed object does not need them
		return c.store.Put(ctx, id.Key(), object.Parts...)
	})
	if object == nil || ctx.Err() != nil { // an object that was stored all the same is an orphan
		c.pauseCompaction(ctx, r, err)
		return command, false
	}
	return command, c.uploads.putEnded(ctx, r, id.Key(), err) == nil
}

// keepMoved delays the deletion of the objects that a compaction has copied from. Other nodes may
// still be reading them, and this node's pins do not cover those reads. A commit in pieces can take
// longer than movedGrace, so the caller calls beginMovedGrace after it.
//
// It does nothing unless Compaction.Shared says that other nodes read the store. Shared is never
// set for a store with a manifest, where Manifest.Grace delays every deletion anyway.
func (c *compactor) keepMoved(r *replica, objects []uint64) {
	now := time.Now()
	maps.DeleteFunc(r.sweep.moved, func(_ uint64, until time.Time) bool { return until.Before(now) })
	if !c.settings.Shared {
		return
	}
	for _, object := range objects {
		r.sweep.moved[object] = now.Add(oneDay)
	}
}

// beginMovedGrace lets the delay of keepMoved end after a grace period, or earlier if a scrub has
// shortened it.
func (c *compactor) beginMovedGrace(r *replica, objects []uint64) {
	end := time.Now().Add(min(movedGrace, c.settings.Interval))
	for _, object := range objects {
		if r.sweep.moved[object].After(end) {
			r.sweep.moved[object] = end
		}
	}
}

// commitRanges commits the new locations of the copied ranges.
func (c *compactor) commitRanges(ctx context.Context, r *replica, command stream.Flush) {
	if err := r.Commit(ctx, command); err != nil {
		r.commitFailed(err)
		return
	}
	r.backoff.Succeed()
	c.count.Compactions.Add(1)
	c.count.CompactedBytes.Add(payload(command))
	// Queue behind the waiting groups, because this one may never run out of work.
	r.compaction.due = time.Now()
	if !r.Refers(command.Object) {
		// The copied streams were all deleted meanwhile, so do not compact again at once.
		r.compaction.due = time.Now().Add(c.settings.Interval)
	}
}

// pauseCompaction postpones a group's next compaction by c.settings.Interval. There is one
// exception: if err reports a damaged or missing object, it excludes that object from compaction
// and lets the compactor retry at once. An object that fails for another reason is postponed, so
// that it does not stop the compaction of the others.
func (c *compactor) pauseCompaction(ctx context.Context, r *replica, err error) {
	bad := (*unreadable)(nil)
	switch {
	case err == nil, ctx.Err() != nil:
	case errors.As(err, &bad) && manifest.IsLost(err):
		c.log.Error("a cold object is damaged or missing, and is not compacted", "group", r.ID(), "err", err)
		c.reader.report(err)
		r.compaction.erasureScan.marks.Unreadable[bad.object] = true
		return
	default:
		c.log.Warn("cold objects cannot be compacted now", "group", r.ID(), "err", err)
		if bad != nil {
			r.compaction.erasureScan.postpone(bad.object)
			r.compaction.erasureScan.block(bad.object, err)
			r.compaction.plannedAt = time.Time{}
		} else if errors.Is(err, errNoDiskSpace) {
			for object := range r.compaction.erasureScan.marks.Stale {
				r.compaction.erasureScan.block(object, err)
			}
		}
	}
	r.compaction.due = time.Now().Add(c.settings.Interval)
}
