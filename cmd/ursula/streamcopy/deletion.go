package streamcopy

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/client"
)

// passOnDeletion handles a source whose HEAD was refused with 404 or 410.
func (t *transfer) passOnDeletion(ctx context.Context, refusal error) error {
	target, err := inspect(ctx, t.to)
	missing := isMissing(err)
	switch {
	case err != nil && !missing:
		return err
	case !missing:
		t.identify(target)
		if err := t.loadOrigin(ctx, target); err != nil {
			return err
		}
	}
	if !t.seen && t.origin.endAt == "" {
		return failure{refusal} // nothing shows that the source ever existed
	}
	if err := t.source.confirmGone(ctx, t.name, refusal); err != nil {
		return err
	}
	if !t.deleted {
		t.report.note(deleted, "")
	}
	t.deleted, t.removed, t.alike, t.mirror, t.blocked = true, false, false, nil, held{}
	if missing && (t.exists || t.createdAt != "") {
		err = t.destination.confirmGone(ctx, t.name, err)
	} else if missing {
		err = nil
	} else {
		var obstacle string
		if obstacle, err = t.removeIfSafe(ctx, target, true); obstacle != "" {
			return failuref("%w: %s", errStays, obstacle)
		}
	}
	if err == nil {
		t.forgetDestination()
		t.removed = true
	}
	return err
}

// resolve deletes a destination that is in conflict with its source, if the source has caused that, so that it is copied again.
func (t *transfer) resolve(ctx context.Context, c *conflict, source state) error {
	now, err := inspect(ctx, t.from)
	if err != nil {
		return err
	}
	if now.incarnation != source.incarnation || (c.kind == ahead || c.kind == longer) && now.version() != source.version() {
		return errChanged
	}
	t.mirror = nil
	target, err := inspect(ctx, t.to)
	if err != nil {
		return err
	}
	if target.incarnation != t.incarnation {
		return errChanged
	}
	if err := t.distinguish(ctx, now, target); err != nil { // a redirect may have begun since
		return err
	}
	known := t.origin
	if err := t.loadOrigin(ctx, target); err != nil {
		return err
	}
	if o := t.origin; o.floor != known.floor || o.fold != known.fold || o.partial && o.end != known.end { // by another run
		return errChanged
	}
	switch own := (c.kind == differs || c.kind == longer) && t.origin.covers(target); {
	case own && !source.ursula && t.start != client.Start && t.start != "":
		c = outdated.errorf("the source is trimmed, and its offsets do not show where the copy continues")
	case own && !source.conditional:
		t.noteReplaced(recreated)
	}
	switch {
	case c.kind == outdated || t.replaced != "":
		var obstacle string
		afterRestore := source.incarnation >= t.origin.incarnation+restoreGap // which lowers the usage
		if obstacle, err = t.removeIfSafe(ctx, target, t.replaced == recreated && !afterRestore); err != nil {
			return err
		}
		if obstacle == "" {
			t.forgetDestination()
			t.report.warn("%v, so it is copied again", c)
			return errChanged
		}
		err = fmt.Errorf("%w; the copy stays: %s", c, obstacle)
	case c.kind == unsupported:
		err = c
	default:
		err = fmt.Errorf("%w; delete the destination to start again", c)
	}
	if t.replaced != "" {
		err = fmt.Errorf("%v: %w", t.replaced, err)
	}
	t.blocked = held{err, source.history() + " " + target.version()}
	return err
}

// restoreGap is the least that a restore adds to incarnations.
const restoreGap = 1 << 28

// removeIfSafe deletes the destination, or returns why it must stay. vanished says that the reason is the absence of its source.
func (t *transfer) removeIfSafe(ctx context.Context, target state, vanished bool) (obstacle string, err error) {
	if obstacle = t.obstacle(target); obstacle != "" {
		return obstacle, nil
	}
	if vanished {
		if lost, err := t.sourceLostData(ctx, target); err != nil {
			return "", err
		} else if lost {
			return lostItsData, nil
		}
	}
	return "", t.remove(ctx, target)
}

// obstacle returns why the destination must not be deleted, or nothing.
func (t *transfer) obstacle(target state) string {
	switch {
	case !t.origin.made:
		return "this copy is not known to have created it, so delete it yourself"
	case !t.origin.covers(target):
		return "it has data that may not be the source's, so check it and delete it yourself"
	case t.alike:
		return "it may be the source itself, which takes a listing on both sides to rule out"
	case t.rebuilt:
		return lostItsData
	case !t.mayDelete:
		return "delete it, or use --delete"
	}
	return ""
}

// remove deletes the destination, unless it has changed.
func (t *transfer) remove(ctx context.Context, target state) (err error) {
	if target.conditional {
		err = t.to.DeleteIf(ctx, target.ETag())
	} else {
		err = t.to.Delete(ctx)
	}
	switch {
	case errors.Is(err, client.ErrPrecondition):
		return errChanged
	case isMissing(err):
		err = t.destination.confirmGone(ctx, t.name, err)
	case err == nil:
		if err = t.confirm(ctx, "the deletion", func(state) bool { return false }); isMissing(err) {
			err = nil
		}
	}
	if err == nil {
		t.report.note(removed, "")
	}
	return err
}
