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
	first       int // index of the group at which the next round starts
}

// publish writes the checkpoints that are due, in one round over all groups.
//
// After a failed upload, all uploads pause for a backoff, so the round skips the remaining groups. If every round began
// with the same group, the last groups might never get a checkpoint from a store that fails often. So the next round
// begins with the group that failed, or with the following group if the failed one began this round.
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
		p.reclaim(ctx) // appends continued meanwhile
	}
}

// nextDue returns when the next checkpoint is due, or the zero time if there is none. It ignores groups that cannot
// write a checkpoint now (see replica.canPublish).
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
