package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
)

// each calls visit for the streams that the job is about, until it fails.
func (j *Job) each(ctx context.Context, visit func(listed) error) error {
	if !j.Prefix {
		for _, name := range j.Names {
			if err := visit(listed{name: name}); err != nil {
				return err
			}
		}
		return nil
	}
	list, err := j.From.listing("")
	if err != nil {
		return err
	}
	previous, first := "", true
	for s, err := range list.streams(ctx) {
		switch {
		case hasCode(err, bucketNotFound) && j.schedule.used.Load():
			return nil
		case err != nil:
			return fmt.Errorf("list the source, whose streams can also be named with --list: %w", err)
		case j.Delete && !first && decode(s.name) == decode(previous):
			return failuref("%s and %s are spellings of one name, and would replace each other's copy", previous, s.name)
		}
		if err := visit(s); err != nil {
			return err
		}
		previous, first = s.name, false
	}
	return nil
}

// discover lists the streams for the schedule, unless its list is current.
func (j *Job) discover(ctx context.Context) error {
	if !j.schedule.beginListing() {
		return nil
	}
	err := j.each(ctx, j.schedule.listed)
	if err == nil {
		err = j.findOrphans(ctx)
	}
	j.schedule.endListing(err == nil, j.Prefix)
	return err
}

// watch passes the changes of an Ursula source to the schedule, so that no pass has to list it.
func (j *Job) watch(ctx context.Context) {
	list, err := j.From.listing("")
	for retry := (backoff.Backoff{}); err == nil; err = backoff.Sleep(ctx, retry.Next()) {
		err = j.watchOnce(ctx, list, retry.Reset)
		j.schedule.setWatching(false)
		if !isTemporary(err) && !hasStatus(err, http.StatusUnauthorized, http.StatusForbidden) {
			return
		}
		if retry.Failures == 0 && ctx.Err() == nil {
			j.summary.printf("%v; listing the source in each pass until it can be watched again", err)
		}
	}
}

func (j *Job) watchOnce(ctx context.Context, list listing, connected func()) error {
	for change, err := range list.bucket.Watch(ctx, decode(list.prefix)) {
		switch {
		case err != nil:
		case change.Current:
			connected()
			j.schedule.setWatching(true)
		case change.Deleted:
			j.schedule.unlisted(list.entry(change.Listed).name)
		default:
			err = j.schedule.listed(list.entry(change.Listed))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findOrphans adds the copies whose sources were deleted before this run to the schedule. It does
// so once.
func (j *Job) findOrphans(ctx context.Context) error {
	copies, err := j.To.listing("")
	// A destination that cannot be listed is not Ursula, and has no checkpoints.
	if !j.Prefix || j.scanned || err != nil {
		return nil
	}
	sources, err := j.From.listing("")
	if err != nil {
		return err
	}
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(j.concurrency)
	var foreign atomic.Int64
	err = subtract(copies.native(ctx), sources.streams(ctx), func(name string) {
		checks.Go(func() error {
			copied, err := j.isCopy(ctx, name)
			if copied {
				return j.schedule.add(name)
			}
			if err == nil && foreign.Add(1) <= maxListed {
				j.summary.list(unmatched, j.To.Path()+name)
			}
			return err
		})
	})
	err = cmp.Or(checks.Wait(), err)
	switch {
	case err != nil && (j.Delete || isTemporary(err) || errors.Is(err, errTooMany)):
		return fmt.Errorf("look for copies whose sources were deleted: %w", err)
	case err != nil:
		j.summary.printf("sources that were deleted before this run are not reported: %v", err)
	case foreign.Load() > 0:
		j.summary.printf("%d streams of the destination have no source, and stay: this command is not known to have created them from this URL", foreign.Load())
	}
	j.scanned = true
	return nil
}

// isCopy reports whether a stream of the destination has a checkpoint of its source.
func (j *Job) isCopy(ctx context.Context, name string) (bool, error) {
	t, err := j.newTransfer(name)
	if err != nil {
		return false, err
	}
	target, err := t.to.inspect(ctx)
	if err == nil {
		err = t.dest.loadOrigin(ctx, target)
	}
	if isMissing(err) {
		return false, nil
	}
	return t.dest.origin.endAt != "", err
}

// subtract calls visit for the copies that are not among the sources. Both are sorted by their
// decoded names.
func subtract(copies, sources iter.Seq2[listed, error], visit func(name string)) error {
	next, stop := iter.Pull2(sources)
	defer stop()
	source, more, begun := listed{}, true, false
	for c, err := range copies {
		if isUnsupported(err) || hasCode(err, bucketNotFound) {
			return nil
		}
		for ; err == nil && more && (!begun || decode(source.name) < decode(c.name)); begun = true {
			source, err, more = next()
			if hasCode(err, bucketNotFound) {
				err, more = nil, false
			}
		}
		if err != nil {
			return err
		}
		if !more || decode(source.name) != decode(c.name) {
			visit(c.name)
		}
	}
	return nil
}
