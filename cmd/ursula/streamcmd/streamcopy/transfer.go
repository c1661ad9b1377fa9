package streamcopy

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/base/backoff"
	"ursula/core/client"
)

// maxRestarts bounds how often one reconciliation starts again because a stream has changed.
const maxRestarts = 8

// depth says how much a reconciliation examines.
type depth int

const (
	changes    depth = iota // what HEAD of the source shows to be new
	everything              // changes, plus the attributes and the destination
	// final checks everything, plus conflicts again, changes to the destination's history, and all
	// data on servers other than Ursula.
	final
)

// task is what the parts of a transfer share.
type task struct {
	status
	from        sourceStream
	to          *endpoint // destination, for reading; see writer
	checkpoints checkpoints
	continuity  *continuity
	report      reporter
	mayDelete   bool
}

// writer returns the destination's client for a write, which the state must allow.
func (t *task) writer(w write) *client.Stream {
	t.permit(w)
	return t.to.Stream
}

// transfer reconciles one destination with its source, and so takes the copy through its states. It
// is for one goroutine at a time. Any request may fail: the next reconciliation continues where the
// last one stopped.
type transfer struct {
	task
	dest    destination
	nesting *nesting
	// settled is the version of the source that the destination was last confirmed to match; empty
	// after an error.
	settled string
	seen    bool // the source is known to have existed
	begun   bool // source and destination are known to have existed
}

// reconcile brings the destination up to date. Without an error the copy is synced with a version
// that the source had during the call, or gone.
func (t *transfer) reconcile(ctx context.Context, d depth) (err error) {
	if t.to.location.full.Load() {
		ctx = backoff.WithoutWaitForRoom(ctx)
	}
	for range maxRestarts {
		if err = t.step(ctx, d); err == nil {
			return nil
		}
		if hasCode(err, "bucket-full") {
			t.to.location.full.Store(true)
		}
		failed := is[failure](err)
		invalidated := !failed && isInvalidated(err)
		t.settled = ""
		if t.state == replacing || t.state.aligned() && invalidated {
			t.enter(unaligned)
		} else if t.state == synced {
			t.enter(copying)
		}
		if !invalidated && !errors.Is(err, errChanged) && (failed || !errors.Is(err, client.ErrNotFound)) {
			break
		}
	}
	return err
}

// ended reports whether further passes cannot change the result of reconcile. A refusal of a stream
// whose copy has begun does not count, because permissions and quotas come back.
func (t *transfer) ended(err error) bool {
	closed := t.state.aligned() && t.cursor.closed
	if err == nil {
		return closed || t.state == gone
	}
	return !isTemporary(err) && (is[*conflict](err) || errors.Is(err, errStays) || errors.Is(err, errIncomplete) && closed || !t.begun)
}

func (t *transfer) step(ctx context.Context, d depth) error {
	generation := t.continuity.generation.Load()
	source, err := t.from.inspect(ctx)
	switch {
	case isMissing(err) && (t.state == kept || t.state == gone) && d != final:
		return t.cached.err
	case isMissing(err):
		return t.passOnDeletion(ctx, err)
	case hasStatus(err, http.StatusUnauthorized):
		return fmt.Errorf("%w (the source's token is in URSULA_SOURCE_TOKEN)", err)
	case err != nil:
		return t.from.explain(ctx, err)
	case t.state.sourceless():
		// If the incarnation is known, checkHistory can tell a recreated source from a restored
		// one.
		if t.dest.origin.incarnation == 0 {
			t.dest.noteReplaced(recreated)
		}
		t.enter(unaligned)
	case t.state != synced:
		d = max(d, everything)
	case d == changes && t.settled == source.version() && source.Next != "":
		return nil
	default:
		t.enter(copying)
	}
	t.seen = true
	if !t.begun {
		if err := t.nesting.check(ctx, source); err != nil {
			return err
		}
	}
	target, err := t.dest.open(ctx, source)
	if err != nil {
		return err
	}
	if err := t.dest.distinguish(ctx, source, target); err != nil {
		return err
	}
	t.begun = true
	if t.state == blocked && d != final && t.cached.key == conflictKey(source, target) {
		return t.cached.err
	}
	err = t.update(ctx, source, target, d)
	if c, ok := errors.AsType[*conflict](err); ok {
		return t.resolve(ctx, c, source, target)
	} else if err == nil {
		t.enter(synced)
		t.settled, t.dest.generation, t.dest.replaced, t.dest.rebuilt = source.version(), generation, "", false
	}
	return err
}

// conflictKey changes with everything that may end a conflict. Appends to the source do not.
func conflictKey(source, target head) string { return source.history() + " " + target.version() }

// update copies what the destination lacks, and verifies it.
func (t *transfer) update(ctx context.Context, source, target head, d depth) error {
	t.dest.noteIdentity(source, target)
	// Unless it resumes, this call reads both streams.
	resumed := t.state == copying && t.cursor.continues(source, target, d)
	if !resumed {
		t.enter(unaligned)
		c, err := (&aligner{&t.task, &t.dest, source, target}).attach(ctx)
		if err != nil {
			return err
		}
		t.enter(copying)
		t.cursor, d = c, max(d, everything)
	}
	if err := checkRows(source, target); err != nil {
		return err
	}
	if t.dest.mayBeSource && source.Next == target.Next && !t.dest.origin.covers(target) {
		// A comparison with itself would pass anybody's data off as the source's.
		t.dest.origin.created = false
	}
	c := t.cursor
	c.mirror.observe(target)
	if err := c.catchUp(ctx, source); err != nil {
		return err
	}
	if resumed && !source.ursula && (d == final || c.closed && !target.Closed) {
		if err := c.reread(ctx, source); err != nil {
			return err
		}
	}
	if err := c.mirror.verify(ctx, resumed && !target.ursula && d == final); err != nil {
		return err
	}
	if err := t.dest.renew(ctx, target, c.mirror.at); err != nil {
		return err
	}
	err := c.copyMetadata(ctx, source, target, d != changes)
	if err == nil {
		t.dest.warnOfIdentity(source, target)
	}
	return err
}

// passOnDeletion handles a source whose HEAD was refused with 404 or 410.
func (t *transfer) passOnDeletion(ctx context.Context, refusal error) error {
	target, absence := t.to.inspect(ctx)
	if absence == nil {
		t.dest.identify(target)
		if err := t.dest.loadOrigin(ctx, target); err != nil {
			return err
		}
	} else if !isMissing(absence) {
		return absence
	}
	if !t.seen && t.dest.origin.endAt == "" {
		return failure{refusal} // nothing shows that the source ever existed
	}
	err := t.from.confirmGone(ctx, refusal)
	if err != nil {
		return err
	}
	if !t.state.sourceless() {
		t.report.note(deleted, "")
	}
	t.seen = true // the checkpoint that shows this may be deleted below
	t.enter(orphaned)
	t.dest.mayBeSource = false
	if absence == nil {
		err = t.dest.remove(ctx, target, true)
	} else if t.dest.exists || t.dest.createdAt != "" {
		err = t.to.confirmGone(ctx, absence)
	}
	if is[obstacle](err) {
		err = failuref("%w: %v", errStays, err)
		t.enter(kept)
		t.cached.err = err
	} else if err == nil {
		t.dest.forget()
		t.enter(gone)
	}
	return err
}

// restoreGap is the least that a restore adds to incarnations.
const restoreGap = 1 << 28

// resolve deletes a destination that is in conflict with its source, if the source has caused that,
// so that it is copied again.
func (t *transfer) resolve(ctx context.Context, c *conflict, source, target head) error {
	now, err := source.refresh(ctx)
	if err != nil {
		return err
	}
	if (c.kind == ahead || c.kind == longer) && now.version() != source.version() {
		return errChanged
	}
	t.enter(unaligned)
	if target, err = target.refresh(ctx); err != nil {
		return err
	}
	dest := &t.dest
	if err := dest.distinguish(ctx, now, target); err != nil { // a redirect may have begun since
		return err
	}
	known := dest.origin
	if err := dest.loadOrigin(ctx, target); err != nil {
		return err
	}
	if o := dest.origin; o.floor != known.floor || o.fold != known.fold || o.partial && o.end != known.end {
		// Another run has changed the origin.
		return errChanged
	}
	switch own := (c.kind == differs || c.kind == longer) && dest.origin.covers(target); {
	case own && !source.ursula && t.from.start != client.Start && t.from.start != "":
		c = outdated.errorf("the source is trimmed, and its offsets do not show where the copy continues")
	case own && !source.conditional:
		dest.noteReplaced(recreated)
	}
	switch {
	case c.kind == outdated || dest.replaced != "":
		t.enter(replacing)
		// A restore lowers the usage.
		afterRestore := source.incarnation >= dest.origin.incarnation+restoreGap
		if err = dest.remove(ctx, target, dest.replaced == recreated && !afterRestore); err == nil {
			dest.forget()
			t.report.warn("%v, so it is copied again", c)
			return errChanged
		} else if !is[obstacle](err) {
			return err
		}
		err = fmt.Errorf("%w; the copy stays: %v", c, err)
	case c.kind == unsupported:
		err = c
	default:
		err = fmt.Errorf("%w; copy to another name, or delete the destination to start again, but only if its data is not needed", c)
	}
	if dest.replaced != "" {
		err = fmt.Errorf("%v: %w", dest.replaced, err)
	}
	t.enter(blocked)
	t.cached = cachedError{err, conflictKey(source, target)}
	return err
}
