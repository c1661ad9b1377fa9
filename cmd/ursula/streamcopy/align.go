package streamcopy

import (
	"bytes"
	"context"
	"strconv"
)

// alignment has positions in the content of a destination.
type alignment struct {
	start            int64 // of the first byte that the source retains
	floor, end, tail int64 // of the origin's floor and end, and of the destination's tail
	unknown          bool  // the source has trimmed the data that would show the start
}

// align finds the place in the destination of the first byte that the source retains.
func (t *transfer) align(ctx context.Context, source, target state) (a alignment, err error) {
	o := t.origin
	a = alignment{start: source.first - o.shift, floor: o.floor, end: o.end, tail: target.tail}
	switch {
	case o.end == 0:
		shift, err := t.guessShift(ctx, source, target)
		a.start = source.first - shift
		return a, err
	case !source.uneven() && !target.uneven():
		return a, nil
	case source.first == 0 && !t.mayPassTrim(source, target) && (o.shift == 0 || !source.ursula || t.replaced == ""):
		a.start = 0
		return a, nil
	}
	// The shift holds only at the origin's end, so the content is counted back from there.
	r := newRuler(t.to, target.firstPoint())
	for _, position := range []*int64{&a.floor, &a.end, &a.tail} {
		p, err := r.find(ctx, target, storedOf, *position)
		if err != nil {
			return a, err
		}
		*position = p.position
	}
	end, _, err := walk(ctx, t.from, source, source.firstPoint(), storedOf, o.end+o.shift)
	if a.start = a.end - (end.position - source.first); err != nil || a.start <= a.end || a.tail == a.end {
		return a, err
	}
	_, a.unknown, err = walk(ctx, t.from, source, source.firstPoint(), storedOf, source.first+sampleBytes)
	if err == nil && !a.unknown && target.uneven() {
		_, a.unknown, err = walk(ctx, t.to, target, point{at: o.endAt, stored: o.end}, storedOf, target.tail)
	}
	return a, err
}

// mayPassTrim reports whether the comparison may begin at the destination's first byte, even if the source retains more: both
// are compacted, so the rows stay, and the checkpoint shows that the trimmed messages were the source's.
func (t *transfer) mayPassTrim(source, target state) bool {
	return source.ursula && source.folded && target.needsFold() && t.origin.end >= target.first && t.replaced == ""
}

// passTrim returns the source as if it were trimmed by n more bytes of content, and the number of their messages.
func (t *transfer) passTrim(ctx context.Context, source state, n int64) (_ state, messages int64, _ error) {
	for n > 0 {
		page, err := readContent(ctx, t.from, source, source.firstAt, min(n, pageBytes))
		if err != nil {
			return source, 0, err
		}
		if n -= int64(len(page.Data)); n < 0 || len(page.Data) == 0 {
			return source, 0, unexplained.errorf("the destination has trimmed other data than the source's")
		}
		source.firstAt, source.first = page.Next, source.position(page.Next)
		messages += int64(bytes.Count(page.Data, []byte{'\n'}))
	}
	t.warnOnce("the destination has trimmed messages that the source retains, so these are not compared")
	return source, messages, nil
}

// beganLate reports whether the source has had data before the destination's first. The mirror is some messages after the first
// one that the source retains.
func beganLate(source, target state, m *mirror, passed int64) bool {
	trimmed, err := strconv.ParseInt(source.Header.Get("Stream-Record-First"), 10, 64)
	if err != nil || !source.uneven() {
		return source.first > m.position
	}
	before, _ := strconv.ParseInt(target.Header.Get("Stream-Record-First"), 10, 64) // 0 without record numbers
	return trimmed+passed > before+m.skipped
}
