package cold

import (
	"context"
	"time"

	"ursula/core/base/pacer"
)

// maxPublishing is the most groups whose checkpoints or backups a node writes at a time. Each
// buffers a part of a table.
const maxPublishing = 4

// publisher schedules the checkpoints and backups of the groups that this node leads.
type publisher struct {
	replicas    *replicaSet
	uploads     *uploader
	roots       *rootClaimer
	checkpoints *checkpointer
	backups     *backupWriter
	slots       *jobSlots
	kick        func()
	pace        *pace
	first       int // index of the group at which the next round starts
}

// publishing is a job that writes a group's checkpoint, and takes the next steps of its backups.
type publishing struct {
	cancel func()
	due    time.Time // when its checkpoint had to start at the latest
	long   bool      // see checkpointer.admitLong
}

// publish claims roots, and starts the checkpoints and backups that are due, in one round over all
// groups.
//
// The next round begins after the last group that got a job or failed its claim. Otherwise the last
// groups might never get a checkpoint, if the first ones took all jobs, or paused all uploads by
// failing.
func (p *publisher) publish(ctx context.Context) {
	first, began := p.first, time.Now()
	for i := range p.replicas.all {
		r := p.replicas.all[(first+i)%len(p.replicas.all)]
		if r.publishing != nil {
			if !r.inClaimedTerm() {
				r.publishing.cancel()
			}
			continue
		}
		now, term := time.Now(), r.Term()
		if r.published != nil && r.published.term != term {
			r.published = nil
		}
		if term == 0 || ctx.Err() != nil || p.uploads.putsBlocked(r, now) || r.backoff.Closed(now) {
			continue
		}
		if r.published == nil && now.Sub(began) >= turnTime {
			p.kick()
		} else if !p.roots.tryClaim(ctx, r, term) || p.start(ctx, r) {
			p.first = (first + i + 1) % len(p.replicas.all)
		}
	}
}

// start starts a group's job if it has work and the node has room for it, and reports whether it
// did.
//
// The job writes the checkpoint if that is due, and then takes the next steps of the backups. In
// the other order, a backup that keeps failing would stop the checkpoints.
func (p *publisher) start(ctx context.Context, r *replica) bool {
	due := !time.Now().Before(p.pace.start(r)) || r.Urgent() || r.published.postponed && p.checkpoints.long == 0
	if p.slots.full() || !due && !p.backups.due(r) {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	job := &publishing{cancel: cancel, due: r.published.due}
	r.publishing = job
	p.slots.start(func() {
		defer cancel()
		if due {
			p.checkpoint(ctx, r)
		}
		job.due = time.Time{}
		if now := time.Now(); r.canPublish(now) && !p.uploads.putsBlocked(r, now) && p.backups.due(r) {
			p.backups.backUp(ctx, r)
		}
		if job.long {
			p.checkpoints.long--
			p.checkpoints.longJobs.Delete(r.ID())
		}
		r.publishing = nil
	})
	return true
}

// checkpoint writes a group's checkpoint, which is paced unless the checkpoint is urgent.
func (p *publisher) checkpoint(ctx context.Context, r *replica) {
	if now := time.Now(); !r.published.staggered && now.Before(r.published.due) && !now.Before(p.pace.start(r)) {
		r.published.staggered = true
		if now.Before(r.compaction.due) { // it has the same period, and so keeps the same offset
			r.compaction.due = now
		}
	}
	paced, job := p.pace.begin(ctx, pacer.Checkpoint, r.Unflushed())
	defer job.End()
	if !r.Urgent() {
		ctx = paced
	}
	p.checkpoints.checkpoint(ctx, r)
}

// nextDue returns when the next checkpoint is due, or the zero time if there is none. It ignores
// groups that cannot write a checkpoint now (see replica.canPublish). The end of a job wakes the
// flusher.
func (p *publisher) nextDue(now time.Time) (next time.Time) {
	for _, r := range p.replicas.all {
		if !p.slots.full() && r.publishing == nil && r.canPublish(now) && !p.uploads.putsBlocked(r, now) {
			next = earlier(next, p.pace.start(r))
		}
	}
	return next
}
