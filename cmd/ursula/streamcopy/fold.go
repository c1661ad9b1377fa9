package streamcopy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"ursula/core/client"
)

const foldReplaced = "the destination has only a part of a fold, and the source's is another one"

// lacksFold refuses a destination that lacks messages for which the source has only its fold. A fold drops deletes, so it cannot
// be added to a destination that has rows.
func lacksFold(target state) *conflict {
	if !target.conditional {
		return unsupported.errorf("the source is trimmed and needs its fold, which takes Ursula 0.3 or later at the destination")
	}
	return outdated.errorf("the source is compacted and has trimmed messages that were not copied, so the copy would lack rows or keep deleted ones")
}

// fold is the content that a compacted source has in place of its first messages.
type fold struct {
	data   []byte
	owned  ownOffsets
	hidden bool // the server has hidden the offsets of writers
}

// cut returns the first bytes.
func (f fold) cut(size int64) fold { return fold{f.data[:size], f.owned.before(size), f.hidden} }

// foldSum is what a run remembers of a fold that it has read, because the source may replace that at any time.
type foldSum struct {
	at, size         int64 // where it ends in the source, and the length of its content
	data             [sha256.Size]byte
	owned            ownSum
	hidden, verified bool
}

func (f fold) sum(at int64) foldSum {
	s := foldSum{at: at, size: int64(len(f.data)), data: sha256.Sum256(f.data), hidden: f.hidden}
	s.owned.add(f.owned)
	return s
}

// readStart reads pages from the beginning of a stream until they are enough, and returns where they end.
func readStart(ctx context.Context, from *client.Stream, s state, at client.Offset, enough func(fold, client.Offset) bool) (f fold, _ client.Offset, _ error) {
	for ended := false; !ended && !enough(f, at); {
		page, err := readContent(ctx, from, s, at, pageBytes)
		if err != nil {
			return f, at, err
		}
		f.owned = append(f.owned, page.ownOffsets(int64(len(f.data)))...)
		f.data, f.hidden = append(f.data, page.Data...), f.hidden || page.added
		at, ended = page.Next, page.UpToDate || page.Closed
	}
	return f, at, nil
}

// readFold returns the fold that a state of the source describes, or errChanged if it has been replaced.
func (t *transfer) readFold(ctx context.Context, source state) (fold, error) {
	f, at, err := readStart(ctx, t.from, source, client.Start, func(_ fold, at client.Offset) bool { return source.position(at) >= source.compacted })
	if err != nil {
		return f, err
	}
	// The last page may go on with written messages.
	written, _, err := walk(ctx, t.from, source, point{at: source.compactedAt, stored: source.compacted}, storedOf, source.position(at))
	if err != nil {
		return f, err
	}
	now, err := inspect(ctx, t.from)
	if err != nil {
		return f, err
	}
	size := int64(len(f.data)) - written.position
	if now.incarnation != source.incarnation || now.compactedAt != source.compactedAt || written.at != at || size <= 0 {
		return f, errChanged
	}
	return f.cut(size), nil
}

// copyFold gives the source's fold to a destination that is empty, or has the beginning of a fold. It is one append if the
// destination allows that.
func (t *transfer) copyFold(ctx context.Context, source, target state) error {
	if !source.needsFold() || target.first > 0 {
		return outdated.errorf("%s", foldReplaced)
	}
	f, err := t.readFold(ctx, source)
	if err != nil {
		return err
	}
	t.foldRead = f.sum(source.compacted)
	m, size := newMirror(t, target), int64(len(f.data))
	m.origin = &origin{made: t.origin.made} // t.origin learns of the appends from their checkpoints
	m.source, m.birth = source.incarnation, birthOf(t.sourceCreated)
	m.span = span{to: point{source.compactedAt, source.compacted, size}, rough: true}
	m.ofFold, m.knowsJoins, m.count, m.cuts, m.owned = true, true, 1, cuts{0, size}, f.owned
	m.observe(target)
	err = m.write(ctx, f.data)
	if c, ok := errors.AsType[*conflict](err); t.origin.partial && (ok && c.kind == differs || err == nil && m.appendedAt == "") {
		return outdated.errorf("%s", foldReplaced)
	}
	return cmp.Or(err, errChanged) // the next attach finds the fold's checkpoint, and verifies it
}

// verifyFold compares the fold with which the destination begins with what this run has read, or else with the source's, unless
// that has been replaced.
func (t *transfer) verifyFold(ctx context.Context, source, target state) error {
	if t.foldRead.at != t.origin.fold && source.compacted == t.origin.fold && target.first == 0 && t.replaced == "" {
		f, err := t.readFold(ctx, source)
		if err != nil {
			return err
		}
		t.foldRead = f.sum(source.compacted)
	}
	want := &t.foldRead
	if want.at != t.origin.fold || want.verified {
		return nil
	}
	if target.first > 0 {
		t.warnOnce("the destination was trimmed before its fold was read back")
		return nil
	}
	f, _, err := readStart(ctx, t.to, target, target.firstAt, func(f fold, _ client.Offset) bool { return int64(len(f.data)) >= want.size })
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	got := f.cut(min(want.size, int64(len(f.data)))).sum(want.at)
	if got.data != want.data || got.owned != want.owned && !got.hidden && !want.hidden {
		t.origin.made = false // somebody else has written to it
		return unexplained.errorf("verify: the destination has another fold than the source had")
	}
	want.verified = true
	return nil
}

// afterFold returns the source as if it were trimmed up to the fold with which the destination begins.
func (t *transfer) afterFold(ctx context.Context, source, target state) (_ state, err error) {
	t.report.note(trimmed, "the copy begins with the source's fold, and numbers its records differently")
	if err := t.verifyFold(ctx, source, target); err != nil || source.first >= t.origin.fold {
		return source, err
	}
	if source.tail < t.origin.fold {
		return source, ahead.errorf("the destination begins with a fold of more data than the source has")
	}
	source.firstAt, err = source.offsetAt(ctx, t.from, t.origin.fold)
	source.first = t.origin.fold
	return source, err
}

// checkRows fails if the source has rows in its fold that the destination has trimmed.
func checkRows(source, target state) error {
	if source.needsFold() && target.first > 0 && !target.folded {
		return unexplained.errorf("the destination is trimmed and not compacted, so it lacks rows: its bucket needs compact_state, or else %s", retainLater)
	}
	return nil
}
