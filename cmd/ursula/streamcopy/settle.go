package streamcopy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"ursula/core/client"
)

const noAttributes = "{}"

// settle gives a verified copy the source's snapshot, retention, attributes and closure.
func (t *transfer) settle(ctx context.Context, source, target state, attributes bool) error {
	err := t.copySnapshot(ctx, source)
	if source.extended && (err == nil || errors.Is(err, errIncomplete)) && (attributes || t.settled == "" || t.closed) {
		err = cmp.Or(t.copyAttributes(ctx, source, target), err)
	}
	switch {
	case err != nil:
		return err
	case t.closed && !target.Closed:
		if err := t.mirror.close(ctx); err != nil {
			return err
		}
		return t.confirmClosure(ctx)
	case !t.closed && target.Closed:
		return ahead.errorf("the destination is closed, and the source is open")
	}
	return nil
}

// confirmClosure fails unless the destination is closed. A bucket with the setting yjs may take a closure with a checkpoint
// for that of an editor, and ignore it. It then gets one without.
func (t *transfer) confirmClosure(ctx context.Context) error {
	closed := func(now state) bool { return now.Closed }
	err := t.confirm(ctx, "the closure", closed)
	if !is[unconfirmed](err) || !t.mirror.mayBeDocument() {
		return err
	}
	if err := t.mirror.closeWith(ctx, nil); err != nil {
		return err
	}
	return t.confirm(ctx, "the closure", closed)
}

// confirm fails unless the destination shows a change that it has accepted.
func (t *transfer) confirm(ctx context.Context, change unconfirmed, shows func(state) bool) error {
	now, err := inspect(ctx, t.to)
	switch {
	case err != nil:
		return err
	case now.incarnation != t.incarnation:
		return errChanged
	case !shows(now):
		return change
	}
	return nil
}

// hideGap publishes the snapshot and trims a filler as soon as the destination has reached the snapshot.
func (t *transfer) hideGap(ctx context.Context, source state) error {
	m := t.mirror
	if stored, known := m.span.stored(m.position); m.target.first < t.origin.floor && known && stored >= source.snapshot {
		return t.copySnapshot(ctx, source)
	}
	return nil
}

// copySnapshot publishes the source's snapshot, and trims the destination.
func (t *transfer) copySnapshot(ctx context.Context, source state) error {
	m := t.mirror
	switch {
	case source.snapshotAt == "" && m.target.first < t.origin.floor:
		return outdated.errorf("the destination has a gap, and the source has no snapshot in its place")
	case source.snapshotAt == "" && m.target.snapshotAt != "" && t.replaced != "" && source.ursula:
		return outdated.errorf("the destination has a snapshot that the source no longer has")
	case source.snapshotAt == "":
		return nil
	case !source.ursula:
		t.warnOnce("the snapshot was not copied: that takes Ursula 0.3 or later at the source")
		return nil
	case source.snapshot < t.ruler.first().stored && m.target.snapshotAt == "":
		t.warnOnce("the snapshot was not copied: the destination has a fold in place of the messages after it")
		return nil
	case !m.target.ursula && t.late:
		return unsupported.errorf("the source is trimmed and needs its snapshot, and the destination's server has none")
	case !m.target.ursula:
		t.warnOnce("the snapshot was not copied: the destination's server has none")
		return nil
	}
	target, err := inspect(ctx, t.to)
	if err != nil {
		return err
	}
	if target.incarnation != t.incarnation {
		return errChanged
	}
	position, err := t.locate(ctx, source, target, source.snapshot)
	if err != nil {
		return err
	}
	if target.snapshotDigest != source.snapshotDigest || target.snapshot != position {
		if err := t.publish(ctx, source, target, position); err != nil {
			return err
		}
	}
	return t.trim(ctx, source, target)
}

// locate returns the destination's stored position for one of the source that has been copied.
func (t *transfer) locate(ctx context.Context, source, target state, stored int64) (int64, error) {
	p, err := t.ruler.find(ctx, source, storedOf, stored)
	if err == nil {
		p, err = t.mirror.ruler.find(ctx, target, positionOf, p.position)
	}
	return p.stored, err
}

// publish gives the destination the source's snapshot, at a stored position.
func (t *transfer) publish(ctx context.Context, source, target state, position int64) error {
	both := source.history() + " " + target.history()
	if target.snapshotAt != "" && target.snapshot >= position {
		return ahead.errorf("the destination has another snapshot, which is not older than the source's")
	}
	if t.snapshotRefused.while == both {
		return t.snapshotRefused.err
	}
	snapshot, err := t.from.Snapshot(ctx)
	if err != nil {
		return err
	}
	if snapshot.At != source.snapshotAt || snapshot.Digest != source.snapshotDigest {
		return errChanged
	}
	if snapshot.At, err = target.offsetAt(ctx, t.to, position); err != nil {
		return err
	}
	_, err = t.to.PublishSnapshot(ctx, snapshot, target.snapshotDigest)
	switch {
	case err == nil:
		t.past.snapshot, t.past.snapshotDigest = position, source.snapshotDigest
		return t.confirm(ctx, "the snapshot", func(now state) bool { return now.snapshotDigest == source.snapshotDigest && now.snapshot == position })
	case errors.Is(err, client.ErrConflict):
		return fmt.Errorf("%w: %w", errChanged, err)
	case hasCode(err, "invalid-offset") && t.mayDelete && t.origin.made:
		return outdated.errorf("the source's snapshot lies inside appends that were joined")
	case hasCode(err, "invalid-offset"):
		err = failuref("%w, but not the snapshot, which lies inside appends that were joined; delete the destination to start again", errIncomplete)
	case hasStatus(err, http.StatusRequestEntityTooLarge):
		err = failuref("%w, but not the snapshot: %w", errIncomplete, err)
	default:
		return err
	}
	t.snapshotRefused = held{err, both}
	return err
}

// trim trims a destination that has the source's snapshot: as far as it would otherwise serve an incomplete history, and with
// mayDelete as far as the source is trimmed, unless a fold keeps the rows there.
func (t *transfer) trim(ctx context.Context, source, target state) error {
	first, err := t.locate(ctx, source, target, source.first)
	if err != nil {
		return err
	}
	needed := t.origin.floor
	if t.late && needed == 0 && target.first == 0 {
		if needed = first; first == 0 {
			return t.bridge(ctx, source, target) // Ursula cannot trim at position 0
		}
	}
	if t.mayDelete && t.origin.made && !t.alike && !source.needsFold() && first > max(needed, target.first) {
		if err := t.trimAt(ctx, target, first); !hasCode(err, "invalid-offset") {
			return err
		}
		t.warnOnce("the copy keeps data that the source has trimmed, because that ends inside appends that were joined")
	}
	err = t.trimAt(ctx, target, needed)
	if hasCode(err, "invalid-offset") {
		return t.bridge(ctx, source, target)
	}
	return err
}

func (t *transfer) trimAt(ctx context.Context, target state, position int64) error {
	m := t.mirror
	if position > target.first {
		if err := m.readBack(ctx); err != nil { // afterwards it could not be read
			return err
		}
		at, err := target.offsetAt(ctx, t.to, position)
		if err == nil {
			err = t.to.Trim(ctx, at)
		}
		if err == nil {
			err = t.confirm(ctx, "the trim", func(now state) bool { return now.first >= position })
		}
		if err != nil {
			return err
		}
		t.past.first = position
	}
	m.target.first = max(position, target.first)
	return nil
}

// copyAttributes replaces only attributes that the destination has from the source.
func (t *transfer) copyAttributes(ctx context.Context, source, target state) error {
	want, err := t.from.Attributes(ctx)
	if err != nil {
		return err
	}
	if !target.extended {
		if string(want) != noAttributes {
			t.warnOnce("the attributes were not copied: the destination's server has none")
		}
		return nil
	}
	got, err := t.to.Attributes(ctx)
	if err != nil {
		return err
	}
	if bytes.Equal(got, want) {
		t.attributes = [][sha256.Size]byte{sha256.Sum256(want)}
		return nil
	}
	if string(got) != noAttributes && !slices.Contains(t.attributes, sha256.Sum256(got)) {
		copied := t.origin.made && (t.mayDelete || t.attributes == nil) // by an earlier run
		if !t.origin.made && t.attributes == nil {
			if copied, err = hasPlainProducer(ctx, t.to, target); err != nil {
				return err
			}
		}
		switch {
		case copied:
			t.report.warn("the destination's attributes are replaced by the source's; they were %s", got)
		case string(want) == noAttributes:
			t.warnOnce("the destination keeps its own attributes")
			return nil
		default:
			return failuref("%w, but not the attributes, because the destination has its own: replace them with {} to get the source's", errIncomplete)
		}
	}
	if err := t.confirmSource(ctx, source); err != nil {
		return err
	}
	t.attributes = [][sha256.Size]byte{sha256.Sum256(got), sha256.Sum256(want)} // the outcome may stay unknown
	if err := t.to.SetAttributes(ctx, want); err != nil {
		return err
	}
	if got, err = t.to.Attributes(ctx); err == nil && !bytes.Equal(got, want) {
		return unconfirmed("the attributes")
	}
	return err
}
