package cold

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

const (
	// finalAtOnce limits how many groups write their final checkpoint concurrently. Each of them
	// holds one object in memory.
	finalAtOnce = 8
	// finalAttempts limits the attempts at one group's final checkpoint. Without a limit, a failing
	// store would keep the node retrying for all the time that a shutdown is allowed to take.
	finalAttempts = 4
)

var errUnverified = errors.New("the object store has not answered since this node started")

// Finish writes the final checkpoints of a node that is stopping. Call it after Run has returned.
// The terms map selects the groups: those that this node has led, and for which it knows of no
// newer leader. It maps each group to the Raft term in which this node led it.
//
// Finish needs no quorum, because it does not commit the uploaded objects through Raft. So a final
// checkpoint's manifest.Root may reference objects that the group's state does not know. The next
// leader deletes those objects as orphans, but only after it has replaced that root with its own
// checkpoint.
func (f *Flusher) Finish(ctx context.Context, terms map[uint32]uint64) error {
	if f.options.Manifest == nil || len(terms) == 0 {
		return nil
	}
	if f.claim.Load() == nil {
		return errUnverified
	}
	f.replicas.refresh()
	var all errgroup.Group
	all.SetLimit(finalAtOnce)
	var mu sync.Mutex
	var failed []uint32
	// Go from the highest number down: a split's parent waits for its child's root.
	for _, r := range slices.Backward(f.replicas.all) {
		if term := terms[r.ID()]; term != 0 {
			all.Go(func() error {
				if !f.finish(ctx, r, term) {
					mu.Lock()
					defer mu.Unlock()
					failed = append(failed, r.ID())
				}
				return nil
			})
		}
	}
	_ = all.Wait()
	if len(failed) > 0 {
		return errors.Join(fmt.Errorf("no final checkpoint of groups %v", failed), context.Cause(ctx))
	}
	return nil
}

// finish writes the final checkpoint of one group. It returns true if that succeeded or a later
// leader has taken over. It creates its own checkpointer, because groups finish concurrently and a
// checkpointer is not safe for concurrent use.
func (f *Flusher) finish(ctx context.Context, r *replica, term uint64) bool {
	o, count := f.options, new(FlushStats)
	// Write one object at a time; see finalAtOnce.
	o.Trace, o.CompactedBytes = noTrace, func(uint32) int { return 0 }
	own := newCheckpointer(&o, &f.claim, newUploader(&o, &f.claim, count), count)
	group := &stoppedGroup{Group: r.Group, term: term}
	last := newReplica(group, &replicaSet{options: &o, count: count, jobs: newJobRunner(func() {})})
	last.jobs.mu.lock()
	last.published = r.published
	pauses := backoff.Backoff{First: 250 * time.Millisecond}
	for ctx.Err() == nil {
		err := own.roots.claimRoot(ctx, last, term)
		if errors.Is(err, manifest.ErrFenced) || errors.Is(err, manifest.ErrBehind) {
			return true // a later leader has the group
		}
		group.objects = nil
		last.publishing, own.long = &publishing{}, 0
		if err == nil && own.checkpoint(ctx, last) {
			return true
		}
		last.publishing = nil
		if pauses.Failures+1 == finalAttempts {
			break
		}
		_ = backoff.Sleep(ctx, pauses.Next())
	}
	return false
}

// stoppedGroup wraps a group for its final checkpoint, while this node is stopping and may have no
// quorum. The Commit method therefore proposes nothing to Raft, and only remembers the number of
// the uploaded object, for markFinal.
type stoppedGroup struct {
	Group
	term    uint64
	objects []uint64 // data objects uploaded by the current checkpoint attempt
}

var errStopped = errors.New("the node is stopping")

// Term implements Publishable.
func (g *stoppedGroup) Term() uint64 { return g.term }

// Confirm implements Publishable.
func (*stoppedGroup) Confirm(context.Context) error { return errStopped }

// Claimed implements Publishable.
func (*stoppedGroup) Claimed(context.Context, uint64, string) {}

// Commit implements Flushable.
func (g *stoppedGroup) Commit(_ context.Context, f stream.Flush) error {
	g.objects = append(g.objects, f.Object)
	return nil
}

// isFinal reports whether the replica's next checkpoint is the last one of this process.
func (r *replica) isFinal() bool {
	_, stopped := r.Group.(*stoppedGroup)
	return stopped
}

// markFinal adjusts the root of a node's final checkpoint, which the node writes while it stops. It
// sets next.Stopped. For any other checkpoint it does nothing.
//
// It also prevents data loss if the next leader runs release 0.2. A final root may reference stream
// data in objects that were never committed through Raft. The next leader deletes those objects as
// orphans, so it must first replace this root with a new checkpoint. But a leader on release 0.2
// writes no checkpoint if the group's state is at the root's log index.
//
// So if the root references such uncommitted data, markFinal lowers the root's log index by one.
// The root then looks outdated, and the next leader replaces it. markFinal never lowers the index
// below that of the previous root.
func (r *replica) markFinal(next *manifest.Root) {
	g, stopped := r.Group.(*stoppedGroup)
	if !stopped {
		return
	}
	next.Stopped = true
	tables := tablesOf(next)
	if slices.ContainsFunc(g.objects, func(object uint64) bool { return !slices.Contains(tables, object) }) {
		next.Applied = max(next.Applied-1, r.published.root.Applied)
	}
}
