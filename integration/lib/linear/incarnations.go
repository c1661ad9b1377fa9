package linear

import (
	"cmp"
	"slices"
	"time"
)

// checkOffsets checks that all responses give a position the same offset, so that an offset which a
// client has saved stays valid.
func (s *streamHistory) checkOffsets(f *faults) {
	first := map[int64]*Op{}
	for _, o := range s.ops {
		switch before := first[o.Tail]; {
		case o.Incarnation == 0:
		case before == nil:
			first[o.Tail] = o
		case before.Incarnation != o.Incarnation:
			f.add(Renamed, "incarnation %d in %v, and %d in %v", before.Incarnation, before, o.Incarnation, o)
			return
		}
	}
}

// checkRenewals compares the incarnation of each acknowledged append with that of the one before
// it. A leader decides on a renewal after the one was sent, and before the other is acknowledged.
func (s *streamHistory) checkRenewals(f *faults, h *History) {
	appends := slices.DeleteFunc(slices.Clone(s.ops), func(o *Op) bool {
		return o.Kind != Append || o.Outcome != OK || o.Incarnation == 0
	})
	slices.SortFunc(appends, func(a, b *Op) int { return cmp.Compare(a.Tail, b.Tail) })
	for i := 1; i < len(appends); i++ {
		a, b := appends[i-1], appends[i]
		coversBoth := func(span Span) bool { return span.From <= a.Invoked && b.Returned <= span.To }
		isBetween := func(at time.Duration) bool { return a.Returned < at && at < b.Invoked }
		switch {
		case b.Incarnation < a.Incarnation:
			f.add(Reused, "the incarnation falls from %d in %v to %d in %v", a.Incarnation, a, b.Incarnation, b)
		case b.Incarnation == a.Incarnation && slices.ContainsFunc(h.Losses, isBetween):
			f.add(Reused, "the incarnation %d outlasts a possible loss between %v and %v", a.Incarnation, a, b)
		case b.Incarnation > a.Incarnation && slices.ContainsFunc(h.Trusted, coversBoth):
			f.add(Renewed, "without a suspect start, incarnation %d in %v, and %d in %v", a.Incarnation, a, b.Incarnation, b)
		}
	}
}
