package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"ursula/core/client"
)

const foldReplaced = "the destination has only a part of a fold, and the source's is another one"

// lacksFold refuses a destination that lacks messages for which the source has only its fold. A
// fold drops deletes, so it cannot be added to a destination that has rows.
func lacksFold(target head) *conflict {
	if !target.conditional {
		return unsupported.errorf("the source is trimmed and needs its fold, which takes Ursula 0.3 or later at the destination")
	}
	return outdated.errorf("the source is compacted and has trimmed messages that were not copied, so the copy would lack rows or keep deleted ones")
}

// foldSum is what a run remembers of a fold that it has read, because the source may replace that
// at any time.
type foldSum struct {
	digest
	at, size int64 // the fold's end in the source, and the length of its content
	verified bool
}

// readFold returns the content that a compacted source has in place of its first messages, and
// remembers its sum. The error is errChanged if the fold has been replaced since the HEAD.
func (a *aligner) readFold(ctx context.Context) (data []byte, owned ownOffsets, _ error) {
	source, sum, at := a.source, newDigest(), client.Start
	for last := false; !last && source.position(at) < source.compacted; {
		page, err := source.read(ctx, at, pageBytes)
		if err != nil {
			return nil, nil, err
		}
		owned = append(owned, page.ownOffsets(int64(len(data)))...)
		data, sum.hidden = append(data, page.Data...), sum.hidden || page.added
		at, last = page.Next, page.isLast()
	}
	// The last page may go on with written messages.
	written, _, err := walk(ctx, source, point{at: source.compactedAt, stored: source.compacted}, storedOf, source.position(at))
	if err != nil {
		return nil, nil, err
	}
	now, err := source.refresh(ctx)
	size := int64(len(data)) - written.position
	if err != nil || now.compactedAt != source.compactedAt || written.at != at || size <= 0 {
		return nil, nil, cmp.Or(err, errChanged)
	}
	data, owned = data[:size], owned.before(size)
	sum.add(data, owned)
	a.dest.fold = foldSum{digest: sum, at: source.compacted, size: size}
	return data, owned, nil
}

// copyFold gives the source's fold to a destination that is empty, or has the beginning of a fold.
// It is one append if the destination allows that.
func (a *aligner) copyFold(ctx context.Context) error {
	if !a.source.needsFold() || a.target.first > 0 {
		return outdated.errorf(foldReplaced)
	}
	data, owned, err := a.readFold(ctx)
	if err != nil {
		return err
	}
	// The destination's origin learns of the appends from their checkpoints.
	m, size := newMirror(a.task, &origin{created: a.dest.origin.created}, a.source, a.target), int64(len(data))
	m.span = span{to: point{a.source.compactedAt, a.source.compacted, size}, rough: true}
	m.writes, m.knowsJoins, m.count, m.boundaries, m.owned = seeds, true, 1, boundaries{0, size}, owned
	m.observe(a.target)
	err = m.write(ctx, data)
	if c, ok := errors.AsType[*conflict](err); a.dest.origin.partial && (ok && c.kind == differs || err == nil && m.appendedAt == "") {
		return outdated.errorf(foldReplaced)
	}
	return cmp.Or(err, errChanged) // the next attach finds the fold's checkpoint, and verifies it
}

// verifyFold compares the fold with which the destination begins with what this run has read, or
// else with the source's, unless that has been replaced.
func (a *aligner) verifyFold(ctx context.Context) error {
	want, o := &a.dest.fold, &a.dest.origin
	if want.at != o.fold && a.source.compacted == o.fold && a.target.first == 0 && a.dest.replaced == "" {
		if _, _, err := a.readFold(ctx); err != nil {
			return err
		}
	}
	if want.at != o.fold || want.verified {
		return nil
	}
	if a.target.first > 0 {
		a.report.warnOnce("the destination was trimmed before its fold was read back")
		return nil
	}
	got, err := a.target.sum(ctx, a.target.firstAt, want.size)
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	if !got.sameData(want.digest) || !got.sameOffsets(want.digest) {
		o.created = false // somebody else has written to it
		return unexplained.errorf("verify: the destination has another fold than the source had")
	}
	want.verified = true
	return nil
}

// passFold makes the source count as trimmed up to the fold with which the destination begins.
func (a *aligner) passFold(ctx context.Context) (err error) {
	a.report.note(trimmed, "the copy begins with the source's fold, and numbers its records differently")
	source, end := &a.source, a.dest.origin.fold
	if err := a.verifyFold(ctx); err != nil || source.first >= end {
		return err
	}
	if source.tail < end {
		return ahead.errorf("the destination begins with a fold of more data than the source has")
	}
	source.firstAt, err = source.offsetAt(ctx, end)
	source.first = end
	return err
}

// checkRows fails if the source has rows in its fold that the destination has trimmed.
func checkRows(source, target head) error {
	if source.needsFold() && target.first > 0 && !target.folded {
		return unexplained.errorf("the destination is trimmed and not compacted, so it lacks rows: its bucket needs compact_state, or else %s", retainLater)
	}
	return nil
}
