package subscription

import (
	"context"
	"slices"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// job is the input of a reconciliation, which must not access the entry.
type job struct {
	entry    *entry
	id       string
	patterns []string
	filed    uint64 // see entry.filed
	sent     string
	event    *stream.Offset // end of the wake event of sent, if that was written
	again    time.Time      // when that event is written again
	dirty    dirty
	backlog  backlog
	settle   bool // see entry.unsettled
	refile   bool // see entry.refile

	listed  bool        // the reconciliation has taken its step of a listing; a conflict does not repeat it
	deleted wake.Blocks // marks of streams that this listing did not find
}

// outcome is the result of a reconciliation.
type outcome struct {
	head       wake.Subscription
	step       wake.Step
	backlog    backlog
	filed      uint64
	discovered bool // the dirty streams have links, need none, or are in the backlog
	committed  bool
}

// reconcile commits the next step of a subscription. The scheduler does the rest of the
// step.
func (m *Manager) reconcile(j job) (o outcome, err error) {
	if j.settle {
		if err := m.metadata.Settle(m.ctx, Home(j.id)); err != nil {
			m.unsettle(j.id)
			return o, wrap("settle", err)
		}
		m.tell(func(*scheduler) { j.entry.shortlist = nil })
	}
	o.committed, err = m.update(m.ctx, j.id, m.insisting(j.id, func(d *draft) error {
		now := m.now()
		if head, changed := d.head.Bounded(now); changed { // stored, or it would recede with each reconciliation
			d.set(head)
		}
		o = outcome{step: d.head.Next(now, j.sent != "" && j.sent == d.head.WakeID)}
		err := m.stage(m.ctx, d, &j, &o)
		o.head, o.filed = d.head, j.filed
		return err
	}))
	return o, err
}

// stage stages a step. New streams are linked in every phase if there are many, so that a subscription which is never idle
// need not list its pattern to find them.
func (m *Manager) stage(ctx context.Context, d *draft, j *job, o *outcome) (err error) {
	idle := o.step.Do == wake.Examine
	if o.backlog = j.backlog; o.step.Do == wake.Expire {
		d.set(d.head.Expire(m.now(), draw()))
		return nil
	}
	if err := m.prepare(ctx, d, j, idle); err != nil {
		return err
	}
	in := j.dirty
	crowded := len(j.backlog.paths) > 0 || d.head.Links+len(in.paths) > d.maxLinks
	if crowded || !j.backlog.empty() {
		in.widen(linked)
	}
	if idle && in.scope >= linked { // links that end make room for new ones
		if _, err := d.tidy(ctx); err != nil {
			return err
		}
	}
	if o.backlog, o.discovered = j.backlog, idle || j.listed || in.large() || crowded; o.discovered {
		d.deferring = d.head.Listed // a commit that takes so long to prepare would lose against each ack of a busy worker
		if o.backlog, err = d.discover(ctx, j.backlog, in); err != nil {
			return err
		}
		if !d.deferring {
			m.noteOverflow(d, o.backlog)
		}
	}
	if err := d.unmark(ctx, j.deleted); err != nil {
		return err
	}
	if j.deleted != nil {
		o.backlog.blocks = d.head.Blocks
	}
	if idle {
		return examine(ctx, d, in)
	}
	unclaimed := d.head.Phase == wake.Waking && j.event != nil && j.sent == d.head.WakeID
	switch {
	case o.step.Do != wake.Wait:
	case unclaimed && time.Until(j.again) <= 0, m.needsEvent(ctx, d, j, unclaimed):
		o.step = wake.Step{Do: wake.Deliver}
	case unclaimed:
		o.step.At = m.now() + max(min(time.Until(j.again), patrol).Milliseconds(), 1)
	}
	return nil
}

// prepare updates the index before streams are read, so that later appends are reported, and takes a step of a listing.
func (m *Manager) prepare(ctx context.Context, d *draft, j *job, idle bool) (err error) {
	if j.listed && j.backlog.of == identityOf(d.head) {
		return nil
	}
	fresh := j.backlog.of != identityOf(d.head)
	if fresh { // the reports so far were about the streams of its predecessor
		j.dirty.widen(linked)
	}
	j.backlog, j.listed, j.deleted = j.backlog.adopt(d.head, j.dirty), false, nil
	if fresh || j.refile || idle && j.dirty.scope >= linked {
		patterns, err := d.patterns(ctx)
		if err != nil {
			return err
		}
		if j.filed, j.refile = d.version, false; !slices.Equal(patterns, j.patterns) {
			m.tell(func(s *scheduler) { s.file(j.entry, patterns) })
			m.follower.Await(ctx)
			m.tell(func(*scheduler) { j.entry.shortlist = nil })
			j.patterns = patterns
		}
	}
	if !j.backlog.wantsListing() {
		return nil
	}
	next, deleted, err := d.list(ctx, j.backlog)
	if err == nil {
		j.backlog, j.deleted, j.listed = next, deleted, true
	}
	return err
}

// noteOverflow stages whether streams wait for a link. That stays so until a listing has shown that none is left.
func (m *Manager) noteOverflow(d *draft, b backlog) {
	overflow := len(b.paths) > 0 || d.head.Overflow && !b.empty()
	if overflow == d.head.Overflow {
		return
	}
	if overflow {
		m.options.Log.Warn("subscription is at its limit of streams, and others wait", "id", d.head.ID, "streams", d.head.Links,
			"out_of_memory", d.head.Links < d.maxLinks)
	}
	d.head.Overflow, d.changed = overflow, true
}

// tidy drops the links of deleted streams and retires those of finished ones. It returns the rest.
func (d *draft) tidy(ctx context.Context) ([]wake.View, error) {
	views, err := d.views(ctx, dirty{scope: linked})
	if err == nil {
		err = d.retire(ctx, views)
	}
	return d.remaining(views), err
}

// remaining removes the views whose links the draft drops.
func (d *draft) remaining(views []wake.View) []wake.View {
	return slices.DeleteFunc(views, func(view wake.View) bool {
		link, staged := d.staged[view.Path]
		return staged && link == nil
	})
}

// examine wakes an idle subscription if one of its dirty streams has unacknowledged bytes.
func examine(ctx context.Context, d *draft, in dirty) error {
	views, err := d.views(ctx, in)
	if err != nil {
		return err
	}
	if !d.wakeIfPending(views) && in.scope >= linked && (d.head.Failing() || d.head.LastError.Reason != "" || d.head.Since != 0) {
		d.set(d.head.Done()) // the work is gone, so no retry follows
		d.head.Since = 0
	}
	return nil
}

// wakeIfPending stages a wake if one of the streams has unacknowledged bytes.
func (d *draft) wakeIfPending(views []wake.View) bool {
	path, pending := wake.FirstPending(views)
	if pending {
		d.set(d.head.Wake(d.now(), newWakeID(), path))
	}
	d.stamp(views)
	return pending
}
