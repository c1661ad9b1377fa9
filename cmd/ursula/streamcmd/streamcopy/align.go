package streamcopy

import (
	"bytes"
	"context"
	"strconv"

	"ursula/core/client"
)

// sampleBytes is how much data has to match for guessShift.
const sampleBytes = 64 << 10

// aligner makes one attempt to find where an unaligned destination continues its source.
type aligner struct {
	*task
	dest   *destination
	source head // counts as trimmed up to where the comparison begins
	target head
}

// attach returns a cursor at the first byte that the source retains, from where both streams are
// then compared. If the destination needs a fold or a filler first, it gets that, and the error is
// errChanged.
func (a *aligner) attach(ctx context.Context) (*cursor, error) {
	if err := a.admit(ctx); err != nil {
		return nil, err
	}
	o, target := &a.dest.origin, a.target
	if o.partial || a.source.needsFold() && target.tail == 0 && target.conditional {
		return nil, a.copyFold(ctx)
	}
	if o.fold > 0 {
		if err := a.passFold(ctx); err != nil {
			return nil, err
		}
	}
	at, err := a.align(ctx)
	start, passed, passesTrim := at.start, int64(0), at.start < target.first && a.dest.mayPassTrim(a.source, target)
	if err == nil && passesTrim {
		passed, err = a.passTrim(ctx, target.first-start)
		start = target.first
	}
	source := a.source
	switch {
	case err != nil:
		return nil, err
	case start < target.first && o.floor < target.first:
		return nil, unexplained.errorf("the destination is trimmed, and lacks data that the source retains: %s", retainLater)
	case start < max(target.first, at.floor):
		return nil, unexplained.errorf("the destination lacks data that the source retains")
	case start == 0 && source.needsSnapshot() && (target.tail == 0 || !target.conditional) || target.ursula && start > at.tail || at.unknown:
		return nil, a.dest.fillGap(ctx, source, target)
	case start == at.tail && o.end > 0 && start > at.end && !o.covers(target):
		return nil, unexplained.errorf("the destination has data that may not be the source's, and the source has trimmed all that could be compared")
	}
	m := newMirror(a.task, o, source, target)
	// Compare the writers' offsets only in these cases. In others, the source may have hidden them
	// from an earlier run.
	if !o.covers(target) || a.dest.replaced != "" {
		m.ownFrom = start
	}
	if err := m.skip(ctx, start); err != nil {
		return nil, err
	} else if m.position < start {
		return nil, a.dest.fillGap(ctx, source, target)
	}
	late := o.fold == 0 && beganLate(source, target, m, passed)
	if lacking := late || o.floor > 0; lacking && source.needsFold() {
		return nil, lacksFold(target)
	} else if lacking && source.first > 0 {
		a.report.noteTrimmed(source.firstAt)
	}
	if o.end == 0 {
		o.shift = source.first - start
	}
	first := point{source.firstAt, source.first, start}
	m.span, a.from.start = span{from: first, to: first}, source.firstAt
	return &cursor{
		task:        a.task,
		dest:        a.dest,
		mirror:      m,
		point:       first,
		positions:   newPositionMap(first),
		fingerprint: source.fingerprint(),
		history:     target.historyInfo(),
		passedTrim:  passesTrim,
		late:        late,
	}, nil
}

// admit fails if the destination cannot be a copy of the source, whatever its data is.
func (a *aligner) admit(ctx context.Context) error {
	d, source, target := a.dest, a.source, a.target
	known := d.origin.end
	if err := d.loadOrigin(ctx, target); err != nil {
		return err
	}
	if d.origin.end > max(known, target.tail) { // another run has appended since the HEAD
		return errChanged
	}
	if err := d.checkHistory(ctx, source, target); err != nil {
		return err
	}
	if blank := target.ursula && target.tail == 0 && target.snapshotAt == "" && len(d.attributes) == 0; d.replaced == recreated && !blank {
		// The copy can continue only if all that the two sources may not share can be compared.
		o := d.origin
		same := o.end == 0 || source.first == 0 && o.shift == 0 && o.floor == 0 && o.fold == 0 && !o.partial
		if same && source.ursula && target.ursula {
			want, got, err := readAttributes(ctx, source, target)
			if err != nil {
				return err
			}
			same = (bytes.Equal(got, want) || string(got) == noAttributes) && (target.snapshotAt == "" || target.snapshotDigest == source.snapshotDigest)
		}
		if !same {
			return outdated.errorf(earlierStream)
		}
	}
	switch want, got := source.expiry(), target.expiry(); {
	case source.mediaType() != target.mediaType():
		return differs.errorf("the destination exists with the content type %q, and the source has %q", target.ContentType, source.ContentType)
	case want != got && source.overdue():
		a.report.warnOnce("the source was due to expire " + want + "; its copy expires " + got)
	case want != got && (want != never || d.replaced == recreated):
		return differs.errorf("the destination exists and expires %s, and the source %s", got, want)
	case want != got: // the creator of the destination chose that
		a.report.warnOnce("the source never expires, but the destination expires " + got)
	}
	return checkRows(source, target)
}

// alignment has positions in the content of a destination.
type alignment struct {
	start            int64 // position of the first byte that the source retains
	floor, end, tail int64 // the origin's floor and end, and the destination's tail
	unknown          bool  // the source has trimmed the data that would show the start
}

// align finds the place in the destination of the first byte that the source retains.
func (a *aligner) align(ctx context.Context) (at alignment, err error) {
	o, source, target := a.dest.origin, a.source, a.target
	at = alignment{start: source.first - o.shift, floor: o.floor, end: o.end, tail: target.tail}
	switch {
	case o.end == 0:
		shift, err := a.guessShift(ctx)
		at.start = source.first - shift
		return at, err
	case !source.hasOverhead() && !target.hasOverhead():
		return at, nil
	case source.first == 0 && !a.dest.mayPassTrim(source, target) && (o.shift == 0 || !source.ursula || a.dest.replaced == ""):
		at.start = 0
		return at, nil
	}
	// The shift holds only at the origin's end, so the content is counted back from there.
	r := newPositionMap(target.firstPoint())
	for _, position := range []*int64{&at.floor, &at.end, &at.tail} {
		p, err := r.find(ctx, target, storedOf, *position)
		if err != nil {
			return at, err
		}
		*position = p.position
	}
	end, _, err := walk(ctx, source, source.firstPoint(), storedOf, o.end+o.shift)
	at.start = at.end - (end.position - source.first)
	if err != nil || at.start <= at.end || at.tail == at.end {
		return at, err
	}
	_, at.unknown, err = walk(ctx, source, source.firstPoint(), storedOf, source.first+sampleBytes)
	if err == nil && !at.unknown && target.hasOverhead() {
		_, at.unknown, err = walk(ctx, target, point{at: o.endAt, stored: o.end}, storedOf, target.tail)
	}
	return at, err
}

// guessShift aligns a destination without a checkpoint, such as a copy by release 0.3. That began
// at the source's first byte, or at the first one that it retained then.
func (a *aligner) guessShift(ctx context.Context) (int64, error) {
	source, target := a.source, a.target
	if source.first == 0 || target.ursula && target.tail == 0 {
		return source.first, nil
	}
	sample, err := source.read(ctx, source.firstAt, sampleBytes)
	if err != nil {
		return 0, err
	}
	tail, err := newPositionMap(target.firstPoint()).find(ctx, target, storedOf, target.tail)
	if err != nil {
		return 0, err
	}
	shifts := []int64{source.first, 0}
	sameSnapshot := source.snapshotAt != "" && source.snapshotDigest == target.snapshotDigest
	if sameSnapshot {
		shifts = append([]int64{source.snapshot - target.snapshot}, shifts...)
	}
	digest := source.Header.Get("Stream-Digest")
	// The digest also covers trimmed data, unless it was restarted.
	sameDigest := digest != "" && digest == target.Header.Get("Stream-Digest") &&
		source.position(client.Offset(source.Header.Get("Stream-Digest-Start"))) == 0
	for i, shift := range shifts {
		start := source.first - shift
		if start < target.first || tail.position+shift > source.tail {
			continue
		}
		m := newMirror(a.task, &a.dest.origin, source, target)
		err := m.skip(ctx, start)
		if err == nil {
			err = m.readAhead(ctx)
		}
		if err != nil {
			return 0, err
		}
		n := min(len(sample.Data), len(m.ahead))
		confirmed := n > 0 || m.position == 0 && len(m.ahead) == 0 || sameSnapshot && i == 0 || sameDigest
		if m.position == start && confirmed && bytes.Equal(sample.Data[:n], m.ahead[:n]) {
			return shift, nil
		}
	}
	if target.first > 0 {
		return 0, unexplained.errorf("the destination has other data than the source, or one of them has trimmed too much: %s", retainLater)
	}
	return 0, unexplained.errorf("the destination has other data than the source, or the source has trimmed all that could be compared")
}

// passTrim makes the source count as trimmed by n more bytes of content, and returns the number of
// their messages.
func (a *aligner) passTrim(ctx context.Context, n int64) (messages int64, _ error) {
	for source := &a.source; n > 0; {
		page, err := source.read(ctx, source.firstAt, min(n, pageBytes))
		if err != nil {
			return 0, err
		}
		n -= int64(len(page.Data))
		if n < 0 || len(page.Data) == 0 {
			return 0, unexplained.errorf("the destination has trimmed other data than the source's")
		}
		source.firstAt, source.first = page.Next, source.position(page.Next)
		messages += int64(bytes.Count(page.Data, []byte{'\n'}))
	}
	a.report.warnOnce("the destination has trimmed messages that the source retains, so these are not compared")
	return messages, nil
}

// beganLate reports whether the source has had data before the destination's first. The mirror is
// some messages after the first one that the source retains.
func beganLate(source, target head, m *mirror, passed int64) bool {
	trimmed, err := strconv.ParseInt(source.Header.Get("Stream-Record-First"), 10, 64)
	if err != nil || !source.hasOverhead() {
		return source.first > m.position
	}
	// The result is 0 without record numbers.
	before, _ := strconv.ParseInt(target.Header.Get("Stream-Record-First"), 10, 64)
	return trimmed+passed > before+m.skipped
}
