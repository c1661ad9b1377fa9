package subscription

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// reconciler commits the steps that no request causes: it links new streams, issues wakes and
// expires leases.
type reconciler struct {
	*store
	follower *feed.Follower
}

// job is the input of a reconciliation, which must not access the entry.
type job struct {
	entry           *entry
	id              string
	patterns        []string
	patternsVersion uint64 // see entry.patternsVersion
	sent            string
	event           *stream.Offset // end of the wake event of sent, if that was written
	again           time.Time      // when the wake event is written again
	dirty           state.Dirty
	backlog         state.Backlog
	settle          bool // see entry.unsettled
	stalePatterns   bool // see entry.stalePatterns

	listed  bool        // the step of a listing has been taken; a conflict does not repeat it
	deleted wake.Blocks // marks of streams that this listing did not find
}

// outcome is the result of a reconciliation.
type outcome struct {
	head            wake.Subscription
	step            wake.Step
	backlog         state.Backlog
	patternsVersion uint64
	discovered      bool // the dirty streams have links, need none, or are in the backlog
	committed       bool
}

// reconcile commits the next step of a subscription. The scheduler does the rest of the step.
func (r reconciler) reconcile(j job) (o outcome, err error) {
	if j.settle {
		if err := r.metadata.Settle(r.inbox.ctx, Home(j.id)); err != nil {
			r.inbox.markUnsettled(j.id)
			return o, wrap("settle", err)
		}
		r.inbox.call(func(*scheduler) { j.entry.shortlist = nil })
	}
	o.committed, err = r.update(r.inbox.ctx, j.id, r.withPriority(j.id, func(d *draft) error {
		now := r.options.now()
		if head, changed := d.Head.Bounded(now); changed {
			// Store the bound, or it would recede with each reconciliation.
			d.Set(head)
		}
		o = outcome{step: d.Head.Next(now, j.sent != "" && j.sent == d.Head.WakeID)}
		err := r.stage(r.inbox.ctx, d, &j, &o)
		o.head, o.patternsVersion = d.Head, j.patternsVersion
		return err
	}))
	return o, err
}

// stage applies a step to the draft. New streams are linked in every phase if there are many, so
// that a subscription which is never idle need not list its pattern to find them.
func (r reconciler) stage(ctx context.Context, d *draft, j *job, o *outcome) (err error) {
	idle := o.step.Do == wake.Examine
	o.backlog = j.backlog
	if o.step.Do == wake.Expire {
		d.Set(d.Head.Expire(r.options.now(), rand.Float64()))
		return nil
	}
	if err := r.prepare(ctx, d, j, idle); err != nil {
		return err
	}
	in := j.dirty
	atLimit := len(j.backlog.Paths) > 0 || d.Head.Links+len(in.Paths) > d.store.options.Limits.Links
	if atLimit || !j.backlog.Empty() {
		in.Widen(state.Linked)
	}
	if idle && in.Scope >= state.Linked { // links that end make room for new ones
		if _, err := prune(ctx, d); err != nil {
			return err
		}
	}
	o.backlog, o.discovered = j.backlog, idle || j.listed || in.Large() || atLimit
	if o.discovered {
		// A commit that takes so long to prepare would lose against each ack of a busy worker.
		d.Deferring = d.Head.Listed
		if o.backlog, err = discover(ctx, d, j.backlog, in); err != nil {
			return err
		}
		if !d.Deferring {
			noteOverflow(d, o.backlog)
		}
	}
	if err := d.readBlocks(ctx, slices.Collect(maps.Keys(j.deleted))); err != nil {
		return err
	}
	if j.deleted != nil {
		d.Unmark(j.deleted)
		o.backlog.Blocks = d.Head.Blocks
	}
	o.backlog = d.StoreBookmark(o.backlog)
	if idle {
		views, err := readViews(ctx, d, in)
		if err == nil {
			d.Examine(views, in.Scope >= state.Linked, r.options.now(), newWakeID())
		}
		return err
	}
	unclaimed := d.Head.Phase == wake.Waking && j.event != nil && j.sent == d.Head.WakeID
	switch {
	case o.step.Do != wake.Wait:
	case unclaimed && time.Until(j.again) <= 0, r.needsEvent(ctx, d, j, unclaimed):
		o.step = wake.Step{Do: wake.Deliver}
	case unclaimed:
		o.step.At = r.options.now() + max(min(time.Until(j.again), patrol).Milliseconds(), 1)
	}
	return nil
}

// prepare updates the index before streams are read, so that later appends are reported, and takes
// a step of a listing.
func (r reconciler) prepare(ctx context.Context, d *draft, j *job, idle bool) (err error) {
	fresh := !j.backlog.BelongsTo(d.Head)
	if j.listed && !fresh {
		return nil
	}
	follows := fresh || j.stalePatterns || idle && j.dirty.Scope >= state.Linked
	if follows || j.backlog.Adopt(d.Head, j.dirty).WantsListing() {
		// The patterns and the listing outlast this draft, and another try does not repeat them.
		if err := d.confirmRecord(ctx); err != nil {
			return err
		}
	}
	if fresh { // the reports so far were about the streams of its predecessor
		j.dirty.Widen(state.Linked)
	}
	j.backlog, j.listed, j.deleted = j.backlog.Adopt(d.Head, j.dirty), false, nil
	if follows {
		if err := d.readAll(ctx); err != nil {
			return err
		}
		patterns := patternsOf(d)
		j.patternsVersion, j.stalePatterns = d.Version, false
		if !slices.Equal(patterns, j.patterns) {
			r.inbox.call(func(s *scheduler) { s.setPatterns(j.entry, patterns) })
			r.follower.Await(ctx)
			r.inbox.call(func(*scheduler) { j.entry.shortlist = nil })
			j.patterns = patterns
		}
	}
	if !j.backlog.WantsListing() {
		return nil
	}
	next, deleted, err := listStreams(ctx, d, j.backlog)
	if err == nil {
		j.backlog, j.deleted, j.listed = next, deleted, true
	}
	return err
}

// patternsOf returns the subscription's pattern and the paths of its explicit links, each after its
// bucket.
func patternsOf(d *draft) (all []string) {
	if d.Head.Config.Pattern != "" {
		all = append(all, inBucket(d.Head, d.Head.Config.Pattern))
	}
	for _, link := range d.Links.All() {
		if link.Explicit {
			all = append(all, covering(inBucket(d.Head, link.Path)))
		}
	}
	return all
}
