package cold

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// groupBackoff pauses all jobs of one group: during the backoff after a failure, and while the
// outcome of a proposal is unknown.
//
// Such a proposal may be applied between the moment at which a job reads the state and that job's
// own proposal. The state would then ignore the ranges of a checkpoint, or record the bound of a
// backup's part that was replaced since.
type groupBackoff struct {
	backoff.Cooldown
	unsettled bool // a failed proposal may still be applied; see replica.settle
	unknown   int  // number of such proposals so far
}

// Closed reports whether the group's jobs must wait.
func (g *groupBackoff) Closed(now time.Time) bool { return g.unsettled || g.Cooldown.Paused(now) }

// proposed records the result of a proposal, and returns it. An error counts as an unknown outcome
// unless it is one of the two refusals that a backup's note can get.
func (g *groupBackoff) proposed(err error) error {
	if err != nil && !errors.Is(err, stream.ErrMetadataConflict) && !errors.Is(err, group.ErrNoSpace) {
		g.unsettled = true
		g.unknown++
	}
	return err
}

// Commit wraps Group.Commit. Like Sweep and NoteBackup, it shadows the embedded method, so that no
// job can bypass r.backoff. All three let the other jobs run meanwhile.
func (r *replica) Commit(ctx context.Context, f stream.Flush) error {
	return r.backoff.proposed(r.jobs.call(func() error { return r.Group.Commit(ctx, f) }))
}

// Sweep is Group.Sweep.
func (r *replica) Sweep(ctx context.Context, objects []uint64) error {
	return r.backoff.proposed(r.jobs.call(func() error { return r.Group.Sweep(ctx, objects) }))
}

// NoteBackup is Group.NoteBackup.
func (r *replica) NoteBackup(ctx context.Context, n BackupNote) error {
	return r.backoff.proposed(r.jobs.call(func() error { return r.Group.NoteBackup(ctx, n) }))
}

// settle commits a fence as a barrier: once it is applied, each earlier proposal is in the state or
// will never take effect (see Flushable.Commit).
func (r *replica) settle(ctx context.Context) {
	if !r.storing.tryLock() {
		return
	}
	defer r.endStoring()
	unknown := r.backoff.unknown // a backup's note may fail while the fence is under way
	if err := r.fence(ctx); err != nil {
		r.commitFailed(err)
		return
	}
	// The failures stay counted, so that a job that keeps failing pauses longer.
	r.backoff.unsettled = r.backoff.unknown != unknown
}

// nextToSettle returns the group that has waited longest for replica.settle, or nil. A group waits
// for the commits of the objects that it is storing first, because the fence would make the state
// reject them.
func (s *replicaSet) nextToSettle(now time.Time) (next *replica) {
	for _, r := range s.all {
		if r.backoff.unsettled && !r.backoff.Cooldown.Paused(now) && !r.storing.held() && r.Leads() &&
			(next == nil || r.backoff.Until.Before(next.backoff.Until)) {
			next = r
		}
	}
	return next
}
