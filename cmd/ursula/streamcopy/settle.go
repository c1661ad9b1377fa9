package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/client"
)

// settle gives a verified copy the source's snapshot, retention, attributes and closure.
func (c *cursor) settle(ctx context.Context, source, target head, attributes bool) error {
	err := c.copySnapshot(ctx, source)
	if source.extended && (err == nil || errors.Is(err, errIncomplete)) && (attributes || c.closed) {
		err = cmp.Or(c.dest.copyAttributes(ctx, source, target), err)
	}
	switch {
	case err != nil || c.closed == target.Closed:
		return err
	case c.closed:
		return c.mirror.close(ctx)
	}
	return ahead.errorf("the destination is closed, and the source is open")
}

// hideGap publishes the snapshot and trims a filler as soon as the destination has reached the snapshot.
func (c *cursor) hideGap(ctx context.Context, source head) error {
	m := c.mirror
	if stored, known := m.span.stored(m.position); m.target.first < m.origin.floor && known && stored >= source.snapshot {
		return c.copySnapshot(ctx, source)
	}
	return nil
}

// copySnapshot publishes the source's snapshot, and trims the destination.
func (c *cursor) copySnapshot(ctx context.Context, source head) error {
	target, why := c.mirror.target, ""
	switch {
	case source.snapshotAt == "" && target.first < c.dest.origin.floor:
		return outdated.errorf("the destination has a gap, and the source has no snapshot in its place")
	case source.snapshotAt == "" && target.snapshotAt != "" && c.dest.replaced != "" && source.ursula:
		return outdated.errorf("the destination has a snapshot that the source no longer has")
	case source.snapshotAt == "":
		return nil
	case !source.ursula:
		why = "that takes Ursula 0.3 or later at the source"
	case source.snapshot < c.ruler.first().stored && target.snapshotAt == "":
		why = "the destination has a fold in place of the messages after it"
	case !target.ursula && c.late:
		return unsupported.errorf("the source is trimmed and needs its snapshot, and the destination's server has none")
	case !target.ursula:
		why = "the destination's server has none"
	}
	if why != "" {
		c.report.warnOnce("the snapshot was not copied: " + why)
		return nil
	}
	target, err := target.again(ctx)
	if err == nil {
		err = c.publish(ctx, source, target)
	}
	if err != nil {
		return err
	}
	return c.trim(ctx, source, target)
}

// locate returns the destination's stored position for one of the source that has been copied.
func (c *cursor) locate(ctx context.Context, source, target head, stored int64) (int64, error) {
	p, err := c.ruler.find(ctx, source, storedOf, stored)
	if err == nil {
		p, err = c.mirror.ruler.find(ctx, target, positionOf, p.position)
	}
	return p.stored, err
}

// publish gives the destination the source's snapshot, unless it has that.
func (c *cursor) publish(ctx context.Context, source, target head) error {
	position, err := c.locate(ctx, source, target, source.snapshot)
	published := func(h head) bool { return h.snapshotDigest == source.snapshotDigest && h.snapshot == position }
	both := source.history() + " " + target.history()
	switch {
	case err != nil || published(target):
		return err
	case target.snapshotAt != "" && target.snapshot >= position:
		return ahead.errorf("the destination has another snapshot, which is not older than the source's")
	case c.dest.snapshotRefused.while == both:
		return c.dest.snapshotRefused.err
	}
	snapshot, err := c.from.Snapshot(ctx)
	if err != nil || snapshot.At != source.snapshotAt || snapshot.Digest != source.snapshotDigest {
		return cmp.Or(err, errChanged)
	}
	if snapshot.At, err = target.offsetAt(ctx, position); err != nil {
		return err
	}
	_, err = c.writer(extends).PublishSnapshot(ctx, snapshot, target.snapshotDigest)
	switch {
	case err == nil:
		c.past.snapshot, c.past.snapshotDigest = position, source.snapshotDigest
		return target.confirm(ctx, "the snapshot", published)
	case errors.Is(err, client.ErrConflict):
		return fmt.Errorf("%w: %w", errChanged, err)
	case hasCode(err, "invalid-offset") && c.mayDelete && c.dest.origin.made:
		return outdated.errorf("the source's snapshot lies inside appends that were joined")
	case hasCode(err, "invalid-offset"):
		err = failuref("%w, but not the snapshot, which lies inside appends that were joined; delete the destination to start again", errIncomplete)
	case hasStatus(err, http.StatusRequestEntityTooLarge):
		err = failuref("%w, but not the snapshot: %w", errIncomplete, err)
	default:
		return err
	}
	c.dest.snapshotRefused = held{err, both}
	return err
}

// trim trims a destination that has the source's snapshot: as far as it would otherwise serve an incomplete history, and with
// mayDelete as far as the source is trimmed, unless a fold keeps the rows there.
func (c *cursor) trim(ctx context.Context, source, target head) error {
	first, err := c.locate(ctx, source, target, source.first)
	if err != nil {
		return err
	}
	needed := c.dest.origin.floor
	if c.late && needed == 0 && target.first == 0 {
		if needed = first; first == 0 {
			return bridge(ctx, c.dest, source, target) // Ursula cannot trim at position 0
		}
	}
	if c.mayDelete && c.dest.origin.made && !c.dest.alike && !source.needsFold() && first > max(needed, target.first) {
		if err := c.trimAt(ctx, target, first); !hasCode(err, "invalid-offset") {
			return err
		}
		c.report.warnOnce("the copy keeps data that the source has trimmed, because that ends inside appends that were joined")
	}
	if err := c.trimAt(ctx, target, needed); !hasCode(err, "invalid-offset") {
		return err
	}
	return bridge(ctx, c.dest, source, target)
}

func (c *cursor) trimAt(ctx context.Context, target head, position int64) error {
	if position > target.first {
		if err := c.mirror.readBack(ctx); err != nil { // afterwards it could not be read
			return err
		}
		at, err := target.offsetAt(ctx, position)
		if err == nil {
			err = c.writer(trims).Trim(ctx, at)
		}
		if err == nil {
			err = target.confirm(ctx, "the trim", func(now head) bool { return now.first >= position })
		}
		if err != nil {
			return err
		}
		c.past.first = position
	}
	c.mirror.target.first = max(position, target.first)
	return nil
}
