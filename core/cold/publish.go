package cold

import (
	"context"
	"time"
)

// publisher schedules the checkpoints and backups of the groups that this node leads.
type publisher struct {
	replicas    *replicaSet
	uploads     *uploader
	roots       *rootClaimer
	checkpoints *checkpointer
	backups     *backupWriter
	reclaim     func(context.Context)
	first       int // where the next round of checkpoints begins
}

// publish writes checkpoints of the groups that are due. A failed put pauses all of them, so the next round begins with that group, or
// after it if it was the first. Otherwise a store that fails often would starve the later groups.
func (p *publisher) publish(ctx context.Context) {
	first := p.first
	for i := range p.replicas.all {
		r := p.replicas.all[(first+i)%len(p.replicas.all)]
		now, term := time.Now(), r.Term()
		if term == 0 {
			r.published = nil
			continue
		}
		if ctx.Err() != nil || p.uploads.putsBlocked(now) || r.backoff.Closed(now) || r.compactionPending {
			continue
		}
		if !p.roots.tryClaim(ctx, r, term) || !p.backups.backUp(ctx, r) || now.Before(r.published.due) && !r.Urgent() {
			continue
		}
		if !p.checkpoints.checkpoint(ctx, r) && p.uploads.puts.Closed(time.Now()) {
			p.first = (first + max(i, 1)) % len(p.replicas.all)
		}
		p.reclaim(ctx) // what piled up meanwhile
	}
}

// nextDue returns when the next checkpoint is due, or the zero time if none waits only for its time.
func (p *publisher) nextDue(now time.Time) (next time.Time) {
	if p.uploads.putsBlocked(now) {
		return next
	}
	for _, r := range p.replicas.all {
		if r.canPublish(now) {
			next = earlier(next, r.published.due)
		}
	}
	return next
}
