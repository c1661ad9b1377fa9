// Package shard compacts the journal of a shard.
//
// A shard is the set of groups that share one append file. The journal removes a file only
// when no group needs a record in it. So the compactor has the group with the most records
// in the oldest files take a snapshot, and copies the remaining records to the head. It
// handles one group at a time, because the snapshots of all groups at once would slow down
// appends on the same disk.
//
// A group that cannot take a snapshot is stalled. It holds up no other group: its whole log is
// copied instead, and its owner limits how far that may grow. A group whose records cannot be
// copied is stalled too, and keeps all later files.
//
// The package knows neither streams nor Raft: it sees groups and files.
package shard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/storage/journal"
)

// Group is a group as the Compactor sees it.
type Group interface {
	ID() uint32
	// Compact takes a snapshot and discards the log before it.
	Compact(ctx context.Context) error
	// Grace returns by how many bytes the journal may exceed its limit at the moment before the
	// group has to discard its log. It does not apply to a full disk.
	Grace() int64
	// LiveBefore returns the group's live bytes in segments with a lower number.
	LiveBefore(segment uint64) int64
	// MoveForward copies those bytes to the head.
	MoveForward(segment uint64) (int64, error)
	// CanMove reports whether so many bytes can be copied without using up the journal's reserve.
	CanMove(bytes int64) bool
	// Shrink frees as much disk space as the group can do without.
	Shrink(ctx context.Context) error
}

// Files are the journal's segments, oldest first.
type Files interface {
	Segments() []journal.SegmentInfo
	// Short reports whether the disk is too full for another segment.
	Short() bool
	// Written returns how many bytes the groups of all shards have appended, and how many
	// MoveForward has copied.
	Written() (appended, copied int64)
}

// Compactor bounds the journal bytes of one shard. Run does the work; the other methods may
// be called concurrently with it.
type Compactor struct {
	// Pacer and Phase may be set before Run. With a Pacer, each group has a limit of its own, which
	// also depends on Phase (see pacer.Offset). So neither the groups of a node nor the replicas of
	// a group take their snapshots together.
	Pacer *pacer.Pacer
	Phase float64

	limit int64
	log   *slog.Logger
	wake  chan struct{}

	mu     sync.Mutex
	groups []Group // replaced, never changed in place

	stalls sync.Map     // group ID to Stall; read on the write path, so not guarded by mu
	grace  atomic.Int64 // see Grace

	appended, copied int64     // Files.Written when mayMove last reset its budget
	nextShrink       time.Time // when groups may be asked to shrink again
}

// Stall describes a group whose last snapshot failed, or the copying of its records after that.
type Stall struct {
	Cause    error
	Bytes    int64     // size of the group's log at the time of the failure
	Since    time.Time // time of the first consecutive failure
	Repeated bool      // the attempt before it failed too

	horizon uint64 // records before this could not be copied; 0 if the snapshot failed
}

const (
	// retryAfter is the pause after a failed snapshot. No event signals that a full or broken disk
	// has recovered.
	retryAfter = 5 * time.Second
	// While the disk is full, each round of shrinking is followed by a pause of shrinkPauseFactor
	// times its duration, at least minPause.
	shrinkPauseFactor = 3
	minPause          = 100 * time.Millisecond
	// maxStagger is the largest share of the limit by which a group takes its snapshot early.
	maxStagger = 3.0 / 8
	// maxLive is the largest share of old segments that may be live when the log of a stalled group
	// is moved out of them.
	maxLive = 3.0 / 4
	// maxCopyCost is how many live bytes of a segment are worth copying to free one byte of a full
	// disk.
	maxCopyCost = 16
)

// NewCompactor returns a compactor without groups. It keeps the segments in use to about limit
// bytes.
func NewCompactor(limit int64, log *slog.Logger) *Compactor {
	return &Compactor{limit: limit, log: log, wake: make(chan struct{}, 1)}
}

// Add adds a group, replacing any with the same ID. It does not wait for calls in progress on the
// replaced group.
func (c *Compactor) Add(g Group) {
	c.mu.Lock()
	defer c.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(c.groups), func(o Group) bool { return o.ID() == g.ID() })
	c.groups = append(others, g)
	c.stalls.Delete(g.ID())
}

// Stalled reports whether the last attempt to free a group's records failed. It is repeated with
// each new segment, and at least every 5 seconds.
func (c *Compactor) Stalled(id uint32) (Stall, bool) {
	stall, found := c.stalls.Load(id)
	if !found {
		return Stall{}, false
	}
	return stall.(Stall), true
}

// Grace returns the largest Group.Grace that keeps records beyond the limit. While there is one,
// the groups are asked every 5 seconds.
func (c *Compactor) Grace() int64 { return c.grace.Load() }

func (c *Compactor) all() []Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.groups
}

// Kick wakes the compactor without blocking. Call it when a segment was started, or the disk had no
// space for one.
func (c *Compactor) Kick() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Run works until ctx ends.
func (c *Compactor) Run(ctx context.Context, files Files) {
	for {
		var retry <-chan time.Time
		if err := c.compact(ctx, files); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot shorten the journal", "error", err)
			retry = time.After(retryAfter)
			select { // the failure itself may have kicked the compactor
			case <-ctx.Done():
			case <-time.After(minPause):
			}
		} else if files.Short() || c.Grace() > 0 || len(c.stalled()) > 0 {
			// A pass skips stalled groups while the disk is full.
			retry = time.After(retryAfter)
		}
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-retry:
		}
	}
}

// compact frees old segments until the shard is within its limit or nothing more can be freed.
func (c *Compactor) compact(ctx context.Context, files Files) error {
	if files.Short() && !time.Now().Before(c.nextShrink) {
		return c.shrink(ctx, files)
	}
	for {
		if busy, err := c.pass(ctx, files); !busy || err != nil {
			return err
		}
	}
}

// pass compacts, once each, the groups that are over their limit or stalled. It reports whether
// there were any.
func (c *Compactor) pass(ctx context.Context, files Files) (busy bool, err error) {
	done := make(map[uint32]bool)
	for ctx.Err() == nil && c.mayMove(files) {
		g, horizon := c.pickGroup(files.Segments(), c.staggers(files), done)
		if g == nil {
			break
		}
		done[g.ID()], err = true, errors.Join(err, c.free(ctx, g, horizon))
		if !c.mayMove(files) {
			c.log.Warn("the newest entries of all groups alone are more than the journal should keep", "limit", c.limit)
		}
	}
	for _, g := range c.stalled() {
		if !done[g.ID()] && ctx.Err() == nil && !files.Short() { // on a full disk shrink asks them
			stall, _ := c.Stalled(g.ID())
			done[g.ID()], err = true, errors.Join(err, c.free(ctx, g, stall.horizon))
		}
	}
	return len(done) > 0, errors.Join(err, c.moveStalled(ctx, files, horizonAt(files.Segments(), c.limit)))
}

// mayMove limits the write amplification of MoveForward. Copies take the same space at the head and
// start new segments, which wakes the compactors of all shards again. If the live records alone are
// close to the limit, this would loop forever. So once the shards have copied limit bytes, they may
// copy only two more for each byte that the groups append. The budget is reset after appends of
// half the limit. Waiting only for that reset would let the journal grow by as much even when
// snapshots are effective again, as they are once a restarted member has applied its log.
func (c *Compactor) mayMove(files Files) bool {
	appended, copied := files.Written()
	if appended-c.appended >= c.limit/2 {
		c.appended, c.copied = appended, copied
	}
	return copied-c.copied <= c.limit+2*(appended-c.appended)
}

// shrink asks every group to free what it can, because the disk is too full for another segment. It
// continues after a failure: one group's snapshot may fit where another's does not.
func (c *Compactor) shrink(ctx context.Context, files Files) error {
	begin, errs := time.Now(), []error(nil)
	var shrunk []Group
	for _, g := range c.all() {
		if err := g.Shrink(ctx); err != nil {
			errs = append(errs, c.snapshotFailed(g, err))
		} else {
			shrunk = append(shrunk, g)
		}
	}
	horizon := garbageHorizon(files.Segments())
	for _, g := range shrunk {
		errs = append(errs, c.move(g, horizon))
	}
	errs = append(errs, c.moveStalled(ctx, files, horizon))
	c.nextShrink = time.Now().Add(max(shrinkPauseFactor*time.Since(begin), minPause))
	return errors.Join(errs...)
}

// garbageHorizon returns the number after the last closed segment with enough garbage to justify
// copying its live records, or 0. Segments that hold only copies have no garbage, so copying
// terminates even if the disk stays full.
func garbageHorizon(segments []journal.SegmentInfo) uint64 {
	for _, s := range slices.Backward(segments) {
		if s.Closed && s.Released*maxCopyCost > s.Live {
			return s.Number + 1
		}
	}
	return 0
}

// horizonAt returns the number of the first segment that may stay, or 0 if all may. Earlier
// segments exceed the limit.
func horizonAt(segments []journal.SegmentInfo, limit int64) uint64 {
	var held int64
	for i, segment := range slices.Backward(segments) {
		held += segment.Bytes
		if held > limit && segment.Closed && i+1 < len(segments) {
			return segments[i+1].Number
		}
	}
	return 0
}

// staggers reports whether groups take their snapshots early now. They do not while snapshots leave
// much to copy, because that would be copied more often.
func (c *Compactor) staggers(files Files) bool {
	_, copied := files.Written()
	return c.Pacer.Active() && copied-c.copied < c.limit/32
}

// pickGroup returns the group with the most live bytes beyond its limit, or nil, and the horizon of
// that limit. It skips those that are done.
func (c *Compactor) pickGroup(segments []journal.SegmentInfo, stagger bool, done map[uint32]bool) (most Group, horizon uint64) {
	var bytes, all, largestGrace int64
	for _, g := range c.all() {
		limit := c.limit
		if stagger {
			limit -= int64(maxStagger * pacer.Offset(g.ID(), c.Phase) * float64(limit))
		}
		if own := horizonAt(segments, limit); own > 0 && !done[g.ID()] {
			n := g.LiveBefore(own)
			if grace := graceOf(g, n); grace > 0 {
				own, largestGrace = horizonAt(segments, c.limit+grace), max(largestGrace, grace)
				n = g.LiveBefore(own)
			}
			all += n
			if n > bytes {
				most, horizon, bytes = g, own, n
			}
		}
	}
	c.grace.Store(largestGrace)
	c.Pacer.SetBacklog(pacer.Snapshot, all)
	return most, horizon
}

// graceOf asks a group for its Grace only if it has bytes beyond the limit.
func graceOf(g Group, beyond int64) int64 {
	if beyond == 0 {
		return 0
	}
	return g.Grace()
}

// free makes a group release its records before horizon. It copies those that a snapshot does not
// free.
func (c *Compactor) free(ctx context.Context, g Group, horizon uint64) error {
	job := c.Pacer.Begin(pacer.Snapshot, 0, nil)
	defer job.End()
	defer job.Yield() // small snapshots never pause by themselves, and there may be many
	if err := g.Compact(ctx); err != nil {
		return c.snapshotFailed(g, err)
	}
	if g.LiveBefore(horizon) == 0 {
		c.stalls.Delete(g.ID())
		return nil
	}
	return c.move(g, horizon)
}

// move copies the records before horizon that a group's snapshot has left, and records whether the
// group is stalled. A full disk is no fault of the group.
func (c *Compactor) move(g Group, horizon uint64) error {
	moved, err := g.MoveForward(horizon)
	c.log.Debug("moved log records forward", "group", g.ID(), "bytes", moved)
	if err == nil || errors.Is(err, journal.ErrNoSpace) {
		c.stalls.Delete(g.ID())
	} else {
		c.stall(g, err, horizon)
	}
	return err
}

func (c *Compactor) snapshotFailed(g Group, err error) error {
	c.stall(g, err, 0)
	return fmt.Errorf("snapshot of group %d: %w", g.ID(), err)
}

func (c *Compactor) stall(g Group, cause error, horizon uint64) {
	stall, again := c.Stalled(g.ID())
	if !again {
		stall.Since = time.Now()
	}
	stall.Cause, stall.Bytes, stall.Repeated, stall.horizon = cause, g.LiveBefore(math.MaxUint64), again, horizon
	c.stalls.Store(g.ID(), stall)
}

func (c *Compactor) stalled() []Group {
	return slices.DeleteFunc(slices.Clone(c.all()), func(g Group) bool {
		_, stalled := c.Stalled(g.ID())
		return !stalled
	})
}

// moveStalled copies the records that stalled groups have before horizon. These logs may be long,
// so it comes after the other groups have had their turn, and copies only where that frees space.
func (c *Compactor) moveStalled(ctx context.Context, files Files, horizon uint64) (err error) {
	for _, g := range c.stalled() {
		if ctx.Err() == nil && pinsGarbage(g, files.Segments(), horizon) && g.CanMove(g.LiveBefore(horizon)) {
			_, failed := g.MoveForward(horizon)
			err = errors.Join(err, failed)
		}
	}
	return err
}

// pinsGarbage reports whether a group has records in a segment that is next to be removed, and the
// segments blocked by it hold enough garbage to justify copying their live records. Only segments
// before horizon count.
func pinsGarbage(g Group, segments []journal.SegmentInfo, horizon uint64) bool {
	segments = slices.DeleteFunc(slices.Clone(segments), func(s journal.SegmentInfo) bool { return !s.Closed || s.Number >= horizon })
	seen := make(map[int]bool) // shards
	for _, first := range segments {
		if first.Generation != segments[0].Generation || seen[first.Shard] {
			continue
		}
		seen[first.Shard] = true
		if g.LiveBefore(first.Number+1) == g.LiveBefore(first.Number) {
			continue
		}
		var live, held int64
		for _, s := range segments {
			if s.Shard == first.Shard || s.Generation > first.Generation {
				live, held = live+s.Live, held+s.Bytes
			}
		}
		if float64(live) <= maxLive*float64(held) {
			return true
		}
	}
	return false
}
