package subscription

import (
	"context"
	"maps"
	"slices"

	"ursula/core/base/backoff"
	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// The steps in this file alternate between reading into a draft and applying rules, where one rule
// decides what the next needs.

// readViews returns the views of the links in the set. See state.Machine.Views.
func readViews(ctx context.Context, d *draft, in state.Dirty) ([]wake.View, error) {
	links, err := d.read(ctx, in)
	if err != nil {
		return nil, err
	}
	return d.Views(links), nil
}

// prune drops the links of deleted streams and retires those of finished ones. It returns the rest.
func prune(ctx context.Context, d *draft) ([]wake.View, error) {
	views, err := readViews(ctx, d, state.Dirty{Scope: state.Linked})
	if err != nil {
		return nil, err
	}
	return retire(ctx, d, views)
}

func retire(ctx context.Context, d *draft, views []wake.View) ([]wake.View, error) {
	finished := d.Retirable(views)
	if err := d.readMarks(ctx, finished...); err != nil {
		return nil, err
	}
	return d.Retire(views, finished), nil
}

// finish is endWake for a worker that may not acknowledge skipped bytes.
func finish(ctx context.Context, d *draft) error {
	links, err := d.read(ctx, state.Dirty{Scope: state.Linked})
	if err != nil {
		return err
	}
	d.ForgetSkipped(links)
	return endWake(ctx, d)
}

// endWake ends the current wake, and issues the next one when work is pending.
func endWake(ctx context.Context, d *draft) error {
	d.Set(d.Head.Done())
	views, err := prune(ctx, d)
	if !d.WakeIfPending(views, d.store.options.now(), newWakeID()) {
		d.Head.Since = 0
	}
	return err
}

// lists reports whether the creation of a subscription lists its pattern. If the subscription
// starts at the beginning, existing streams are left to be found like newer ones.
func lists(config wake.Config) bool { return config.Pattern != "" && !config.FromBeginning }

// backfillRetries is how often in a row a backfill repeats a step that has failed, rather than lose
// the earlier ones.
const backfillRetries = 10

// backfill runs state.Backfill.
func backfill(ctx context.Context, d *draft) error {
	if !lists(d.Head.Config) {
		return nil
	}
	if err := d.allowance.expect(ctx, listingWork); err != nil {
		return err
	}
	var b state.Backfill
	var cursor Cursor
	for failures := 0; ; {
		infos, next, err := d.list(ctx, cursor)
		if err != nil {
			if failures++; len(cursor.Groups) == 0 || failures > backfillRetries || backoff.Sleep(ctx, retryDelay) != nil {
				return err
			}
			continue
		}
		for _, info := range infos {
			before := d.Head.Links
			if err = b.Visit(&d.Machine, info); err == nil && d.Head.Links > before {
				err = d.allowance.use(ctx, workFor(info.Name.Path()))
			}
			if err != nil {
				return wrap("list streams", err)
			}
		}
		if err := ctx.Err(); err != nil { // a local replica answers without looking at it
			return wrap("list streams", err)
		}
		if cursor, failures = next, 0; len(cursor.Groups) == 0 {
			return b.Finish(&d.Machine, cursor.Reached)
		}
	}
}

// listStep is the number of streams after which a listing lets other reconciliations run.
const listStep = 4096

// minListed is what a call of Streams.List counts toward listStep at least, since it may pass over
// many unchanged streams.
const minListed = 64

// listStreams takes one step of a listing, and adds the streams that need a link to the backlog.
// See state.Backlog.EndStep.
func listStreams(ctx context.Context, d *draft, b state.Backlog) (next state.Backlog, deleted wake.Blocks, err error) {
	if b.Begins() {
		since, err := d.bookmark(ctx)
		if err == nil {
			b, err = b.BeginListing(&d.Machine, since, func() (wake.Blocks, error) { return d.allBlocks(ctx) })
		}
		if err != nil {
			return b, nil, err
		}
	}
	if err := d.allowance.expect(ctx, listingWork); err != nil {
		return b, nil, err
	}
	if err := d.readAll(ctx); err != nil {
		return b, nil, err
	}
	l := *b.Listing
	b.Listing, b.Paths = &l, slices.Clip(b.Paths)
	for listed, more := 0, true; more; more = listed < listStep && len(b.Paths) < state.LinkBatch && len(l.Cursor.Groups) > 0 {
		var infos []stream.Info
		if infos, l.Cursor, err = d.list(ctx, l.Cursor); err == nil && l.NeedsMarks() {
			err = d.readMarks(ctx, infos...)
		}
		if err != nil {
			return b, nil, err
		}
		for _, info := range infos {
			if l.Visit(&d.Machine, info) {
				b.Paths = append(b.Paths, info.Name.Path())
			}
		}
		listed += max(len(infos), minListed)
	}
	next, deleted = b.EndStep()
	return next, deleted, nil
}

// discover links the streams of the backlog and then the dirty ones, as far as there is room. It
// returns the others.
func discover(ctx context.Context, d *draft, b state.Backlog, in state.Dirty) (_ state.Backlog, err error) {
	var waiting []string
	for paths := range slices.Chunk(b.Paths, state.LinkBatch) {
		if len(waiting) == 0 { // at a limit, it is enough to know that one waits
			if paths, err = linkNew(ctx, d, paths); err != nil {
				return b, err
			}
		}
		waiting = append(waiting, paths...)
	}
	refused, err := linkNew(ctx, d, slices.Sorted(maps.Keys(in.Paths)))
	if err != nil {
		return b, err
	}
	return b.Requeue(waiting, refused, in, d.store.options.Limits.Links), nil
}

// linkNew applies state.Machine.LinkNew to the paths that the pattern selects.
func linkNew(ctx context.Context, d *draft, paths []string) (refused []string, err error) {
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !d.Head.Config.Selects(path) })
	if err := d.readLinks(ctx, paths); err != nil {
		return nil, err
	}
	if err := d.readTails(ctx, paths); err != nil {
		return nil, err
	}
	if err := d.readUnlinked(ctx, paths); err != nil {
		return nil, err
	}
	return d.LinkNew(paths), nil
}

// catchUp links the new streams that the scheduler knows of and has not linked yet, for a claim or
// a webhook request. If a listing has not begun, it takes the first step, which is all of it for
// most patterns.
func catchUp(ctx context.Context, d *draft) (err error) {
	b, in := d.store.inbox.unchecked(d.Head.ID)
	b = b.Adopt(d.Head, in)
	if b.WantsListing() && b.Begins() {
		if b, _, err = listStreams(ctx, d, b); err != nil {
			return err
		}
	}
	_, err = discover(ctx, d, b, in)
	return err
}

func noteOverflow(d *draft, b state.Backlog) {
	if d.NoteOverflow(b) {
		d.store.options.Log.Warn("subscription is at its limit of streams, and others wait", "id", d.Head.ID, "streams", d.Head.Links,
			"out_of_memory", d.Head.Links < d.store.options.Limits.Links)
	}
}

func linkExplicit(ctx context.Context, d *draft, paths []string) error {
	if err := d.readUnlinked(ctx, paths); err != nil {
		return err
	}
	return d.LinkExplicit(paths)
}
