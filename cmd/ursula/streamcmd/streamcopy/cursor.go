package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"ursula/core/client"
)

// cursor is the place up to which the source has been copied to an aligned destination.
type cursor struct {
	*task
	dest        *destination
	mirror      *mirror      // holds the source's data from sourceStream.start to point
	point                    // current point in the source
	positions   *positionMap // the source's position map
	fingerprint string       // the source's fingerprint
	closed      bool         // the source ends at point
	late        bool         // the copy began after the source was trimmed
	// history is the destination's history, as attach has accepted it or this run has changed it.
	history    historyInfo
	passedTrim bool // attach has accepted that only because both streams were compacted
}

// continues reports whether the streams are still aligned: both have the offsets at which the copy
// stands, and nobody else has changed the destination before its tail. Aligning reads both, and
// retention trims often, so before the last pass only a trim counts that seems to have lost data.
func (c *cursor) continues(source, target head, d depth) bool {
	switch {
	case source.fingerprint() != c.fingerprint, source.first > c.stored, source.Next != "" && source.Next < c.at,
		target.Next < c.mirror.at, c.dest.hasEarlierIdentity(source, target):
		return false
	case d == final:
		return target.historyInfo() == c.history && !c.passedTrim
	}
	return target.first <= c.history.first || target.first+c.dest.origin.shift <= source.first || c.dest.mayPassTrim(source, target)
}

// catchUp copies the source at least up to the tail that it had.
func (c *cursor) catchUp(ctx context.Context, source head) error {
	m := c.mirror
	m.document = source.snapshotAt != ""
	defer func() { m.boundaries, m.owned = nil, nil }()
	if err := c.hideGap(ctx, source); err != nil {
		return err
	}
	if c.at == source.Next {
		c.closed = source.Closed
		return nil
	}
	joins := m.json || !source.ursula || !m.target.ursula
	var rest []byte // the beginning of an append that continues in the next page
	for from := c.point; ; {
		page, err := source.readAppends(ctx, from.at)
		if first := refusalOf(err).Next; errors.Is(err, client.ErrGone) && first != "" && c.at == client.Start {
			if source.snapshotAt != "" {
				return unsupported.errorf("the source is trimmed and needs its snapshot, which takes Ursula 0.3 or later at the source")
			}
			c.from.start, c.at = first, first
			c.report.noteTrimmed(first)
			return c.catchUp(ctx, source)
		}
		if err == nil && source.ursula && from.stored == 0 {
			// Every incarnation accepts this offset.
			_, err = source.refresh(ctx)
		}
		if err != nil {
			return err
		}
		to := from.after(source, page.Next, len(page.Data))
		if !source.ursula {
			to.stored = from.stored + int64(page.served)
		}
		m.begin(span{from, to, !source.ursula}, page)
		rest = append(rest, page.Data...)
		// Some bytes may have been written before an error.
		rest = rest[len(rest)-int(max(to.position-m.position, 0)):]
		if end := m.position + int64(len(rest)); !joins && end > max(m.position, m.target.tail, m.boundaries.last()) {
			if m.boundaries, err = c.learnBoundaries(ctx, source); err != nil {
				return err
			}
			joins = len(m.boundaries) == 1 && source.tail-c.dest.origin.shift > m.boundaries[0]
		}
		n := m.whole(len(rest))
		if err := m.write(ctx, rest[:n]); err != nil {
			return err
		}
		rest, from = rest[n:], to
		if to.position == m.position {
			c.point, c.closed = to, page.Closed
			c.positions.pass(to)
		}
		if err := c.hideGap(ctx, source); err != nil {
			return err
		}
		if page.isLast() || source.ursula && c.at == page.Next && c.at >= source.Next {
			break
		}
	}
	if c.position != m.position {
		return client.ErrRewound
	}
	if source.ursula && c.at < source.Next {
		return fmt.Errorf("the source's data ends before its tail: %w", io.ErrUnexpectedEOF)
	}
	return nil
}

// reread compares the source with what was copied from it. The offsets of a server other than
// Ursula do not show whether a stream was recreated.
func (c *cursor) reread(ctx context.Context, source head) error {
	sum, err := source.sum(ctx, c.from.start, c.position)
	if first := refusalOf(err).Next; errors.Is(err, client.ErrGone) && first != "" {
		c.report.note(trimmed, "the data before offset %s was not compared again", first)
		return nil
	} else if err == nil && !sum.sameData(c.mirror.written) {
		return differs.errorf("the destination has other data than the source")
	}
	return err
}

// copyMetadata gives a verified copy the source's snapshot, retention, attributes and closure.
func (c *cursor) copyMetadata(ctx context.Context, source, target head, attributes bool) error {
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

// hideGap publishes the snapshot and trims a filler as soon as the destination has reached the
// snapshot.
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
	case source.snapshot < c.positions.first().stored && target.snapshotAt == "":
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
	target, err := target.refresh(ctx)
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
	p, err := c.positions.find(ctx, source, storedOf, stored)
	if err == nil {
		p, err = c.mirror.positions.find(ctx, target, positionOf, p.position)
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
	case c.dest.snapshotRefused.key == both:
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
		c.history.snapshot, c.history.snapshotDigest = position, source.snapshotDigest
		return target.confirm(ctx, "the snapshot", published)
	case errors.Is(err, client.ErrConflict):
		return fmt.Errorf("%w: %w", errChanged, err)
	case hasCode(err, "invalid-offset") && c.mayDelete && c.dest.origin.created:
		return outdated.errorf("the source's snapshot lies inside appends that were joined")
	case hasCode(err, "invalid-offset"):
		err = failuref("%w, but not the snapshot, which lies inside appends that were joined; "+
			"copy to another name, or delete the destination to start again, but only if its data is not needed", errIncomplete)
	case hasStatus(err, http.StatusRequestEntityTooLarge):
		err = failuref("%w, but not the snapshot: %w", errIncomplete, err)
	default:
		return err
	}
	c.dest.snapshotRefused = cachedError{err, both}
	return err
}

// trim trims a destination that has the source's snapshot: as far as it would otherwise serve an
// incomplete history, and with mayDelete as far as the source is trimmed, unless a fold keeps the
// rows there.
func (c *cursor) trim(ctx context.Context, source, target head) error {
	first, err := c.locate(ctx, source, target, source.first)
	if err != nil {
		return err
	}
	needed := c.dest.origin.floor
	if c.late && needed == 0 && target.first == 0 {
		needed = first
		if first == 0 {
			return c.dest.fillGap(ctx, source, target) // Ursula cannot trim at position 0
		}
	}
	if c.mayDelete && c.dest.origin.created && !c.dest.mayBeSource && !source.needsFold() && first > max(needed, target.first) {
		if err := c.trimAt(ctx, target, first); !hasCode(err, "invalid-offset") {
			return err
		}
		c.report.warnOnce("the copy keeps data that the source has trimmed, because that ends inside appends that were joined")
	}
	if err := c.trimAt(ctx, target, needed); !hasCode(err, "invalid-offset") {
		return err
	}
	return c.dest.fillGap(ctx, source, target)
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
		c.history.first = position
	}
	c.mirror.target.first = max(position, target.first)
	return nil
}
