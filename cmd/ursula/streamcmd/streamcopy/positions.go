package streamcopy

import (
	"context"

	"ursula/core/client"
)

// point is a place between two messages of a stream.
type point struct {
	at       client.Offset // may be empty for a point that was calculated
	stored   int64         // position among the stream's stored bytes
	position int64         // position in the mirror's content
}

func storedOf(p point) int64   { return p.stored }
func positionOf(p point) int64 { return p.position }

// plus returns the point n bytes later, if those are stored as they are in the content.
func (p point) plus(n int64) point {
	if n == 0 {
		return p
	}
	return point{stored: p.stored + n, position: p.position + n}
}

// noOverheadTo reports whether the stream stores just the content up to a later point. It never
// stores less.
func (p point) noOverheadTo(q point) bool { return q.stored-p.stored == q.position-p.position }

// after returns the point at an offset of a stream, which is n bytes of content later.
func (p point) after(s head, at client.Offset, n int) point {
	p = p.plus(int64(n))
	p.at = at
	if s.hasOverhead() {
		p.stored = max(p.stored, s.position(at))
	}
	return p
}

// The limits of positionMap.passed and positionMap.found.
const (
	maxPassed = 16
	maxFound  = 4
)

// positionMap converts between the stored positions of a stream and positions in the content. Where
// the known points do not show that, it reads the stream.
type positionMap struct{ passed, found []point }

func newPositionMap(first point) *positionMap { return &positionMap{passed: []point{first}} }

func (r *positionMap) first() point { return r.passed[0] }

func (r *positionMap) last() point { return r.passed[len(r.passed)-1] }

// pass adds a point after the last one.
func (r *positionMap) pass(p point) {
	n := len(r.passed)
	if n > 1 && r.passed[n-2].noOverheadTo(p) {
		n--
	} else if n == maxPassed {
		// Keep every other point, so that the rest still span the whole stream in bounded memory.
		n /= 2
		for i := range n {
			r.passed[i] = r.passed[2*i]
		}
	}
	r.passed = append(r.passed[:n], p)
}

// around returns the nearest known points at or before, and at or after a value of a key. Either
// may be nil.
func (r *positionMap) around(key func(point) int64, want int64) (before, after *point) {
	for _, points := range [][]point{r.passed, r.found} {
		for _, p := range points {
			if key(p) <= want && (before == nil || key(p) > key(*before)) {
				before = &p
			}
			if key(p) >= want && (after == nil || key(p) < key(*after)) {
				after = &p
			}
		}
	}
	return before, after
}

// find returns the point at which a key has a value. It extrapolates outside of what the stream
// retains.
func (r *positionMap) find(ctx context.Context, s head, key func(point) int64, want int64) (point, error) {
	before, after := r.around(key, want)
	switch {
	case before == nil:
		return after.plus(want - key(*after)), nil
	case !s.hasOverhead() || after != nil && before.noOverheadTo(*after):
		return before.plus(want - key(*before)), nil
	}
	from := *before
	if from.stored < s.first {
		// This point cannot be read, so the first retained byte is measured from a later one.
		_, later := r.around(storedOf, s.first)
		if later == nil {
			return point{}, errOvertaken
		}
		from = point{at: s.firstAt, stored: s.first}
		end, _, err := walk(ctx, s, from, storedOf, later.stored)
		if err != nil {
			return point{}, err
		}
		from.position = later.position - end.position
		r.remember(from)
	}
	p, _, err := walk(ctx, s, from, key, want)
	if err == nil && p.at != "" && p != from {
		r.remember(p)
	}
	return p, err
}

func (r *positionMap) remember(p point) {
	r.found = append(r.found[max(len(r.found)-maxFound+1, 0):], p)
}

// walk reads a stream on Ursula from a point until a key has a value. It extrapolates if no message
// ends there. marks says that what it has read may be stored with marks, here or in a copy.
func walk(ctx context.Context, s head, p point, key func(point) int64, want int64) (_ point, marks bool, err error) {
	for key(p) < want {
		page, err := s.read(ctx, p.at, min(want-key(p), pageBytes))
		if err != nil {
			return p, false, err
		}
		next := p.after(s, page.Next, len(page.Data))
		p, marks = next, marks || mayBeMarked(page.Data) || !p.noOverheadTo(next)
		if page.isLast() {
			break
		}
	}
	return p.plus(want - key(p)), marks, nil
}

// span is the page of the source that is being copied.
type span struct {
	from, to point
	rough    bool // the source's positions only order checkpoints, because it is not Ursula
}

// stored returns the source's stored position for a position in the content, if that is known.
func (s span) stored(position int64) (stored int64, known bool) {
	if position == s.to.position {
		return s.to.stored, true
	}
	return s.from.plus(position - s.from.position).stored, s.rough || s.from.noOverheadTo(s.to)
}
