package linear

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Breach is a kind of violated guarantee. The package comment explains each.
type Breach string

// The breaches.
const (
	NotLinear Breach = "not linearizable"
	Lost      Breach = "lost"
	Doubled   Breach = "doubled"
	Misplaced Breach = "misplaced"
	Reordered Breach = "reordered"
	Invented  Breach = "invented"
	Torn      Breach = "torn"
	Gapped    Breach = "gapped"
	Receded   Breach = "receded"
	Vanished  Breach = "vanished"
	Lingered  Breach = "lingered"
	Diverged  Breach = "diverged"
	Renamed   Breach = "renamed"
	Renewed   Breach = "renewed"
	Reused    Breach = "reused"
)

// Fault is one violation in a stream or bucket.
type Fault struct {
	Stream string
	Breach Breach
	Detail string
}

func (f Fault) String() string { return fmt.Sprintf("%s: %s: %s", f.Stream, f.Breach, f.Detail) }

// Verdict is the result of checking a history.
type Verdict struct {
	Faults    []Fault
	Undecided []string // streams and buckets whose search timed out; the direct checks still ran
}

// Check returns the violations in a history. The search of each stream, and of each bucket, may
// take up to limit of the process's CPU time.
func Check(h *History, limit time.Duration) Verdict {
	v := checkBuckets(h, limit)
	for _, s := range splitByStream(h) {
		v.Faults = append(v.Faults, s.direct(h)...)
		switch result, info := s.search(limit); result {
		case porcupine.Illegal:
			v.Faults = append(v.Faults, Fault{s.stream, NotLinear, s.describeFailure(info)})
		case porcupine.Unknown:
			v.Undecided = append(v.Undecided, s.stream)
		}
	}
	return v
}

// search first tries the orders in which few open operations take effect in a row. They are far
// fewer, and nearly every history has one of them. Only the search of all orders can prove a
// violation.
func (s *streamHistory) search(limit time.Duration) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	operations := s.operations()
	for _, guesses := range []int{1, 2, 4} {
		if b := newBudget(limit / 4); porcupine.CheckOperations(b.bound(model(guesses)), operations) {
			return porcupine.Ok, porcupine.LinearizationInfo{}
		}
	}
	return newBudget(limit).search(model(0), operations)
}

// describeFailure describes the longest partial linearization, and the first response that it
// cannot explain.
func (s *streamHistory) describeFailure(info porcupine.LinearizationInfo) string {
	order := longest(info)
	explained := map[*Op]bool{}
	at, last := progress{}, "nothing"
	for _, operation := range order {
		m := operation.Input.(*move)
		explained[m.Op] = true
		_, at = at.step(m)
		last = m.String()
	}
	text := fmt.Sprintf("explained %d of %d operations, the last by %s; then present %v closed %v tail %d, which does not fit",
		len(order), len(s.ops), last, at.present, at.closed, at.tail)
	if first := earliest(s.ops, explained); first != nil {
		text += " " + first.String()
	}
	return text
}

// longest returns the longest partial linearization.
func longest(info porcupine.LinearizationInfo) (most []porcupine.Operation) {
	for _, partition := range info.PartialLinearizationsOperations() {
		for _, order := range partition {
			if len(order) > len(most) {
				most = order
			}
		}
	}
	return most
}

// earliest is the definite operation that returned first among those not explained.
func earliest(ops []*Op, explained map[*Op]bool) *Op {
	var first *Op
	for _, o := range ops {
		if explained[o] || o.Outcome == Unknown || o.Outcome == Refused || o.Outcome == Part {
			continue
		}
		if first == nil || o.Returned < first.Returned {
			first = o
		}
	}
	return first
}

// direct runs the checks that need no search.
func (s *streamHistory) direct(h *History) []Fault {
	f := &faults{stream: s.stream}
	s.checkReads(f)
	s.checkExcerpts(f)
	s.checkReplicas(f)
	if s.single && len(s.finals) > 0 {
		s.checkContent(f)
		s.checkTails(f)
	}
	if s.single {
		s.checkTime(f)
		s.checkExpiry(f, h.Skew)
	}
	if s.single && s.expiry() == 0 { // a late request may create an expired stream again
		s.checkOffsets(f)
		s.checkRenewals(f, h)
	}
	return f.list
}

// faults collects the violations of one stream.
type faults struct {
	stream string
	list   []Fault
}

func (f *faults) add(breach Breach, format string, args ...any) {
	f.list = append(f.list, Fault{f.stream, breach, fmt.Sprintf(format, args...)})
}

// checkTails checks that each live reader received a prefix of the final content from its start
// position.
func (s *streamHistory) checkTails(f *faults) {
	content := s.finals[0].Content
	for _, tail := range s.tails {
		if tail.From > int64(len(content)) {
			f.add(Gapped, "reader %d began at %d, beyond the end at %d", tail.Reader, tail.From, len(content))
			continue
		}
		rest := content[tail.From:]
		if !strings.HasPrefix(rest, tail.Content) {
			at := common(rest, tail.Content)
			f.add(Gapped, "reader %d, from %d on, was given something else after %d bytes: %.30q, the content is %.30q",
				tail.Reader, tail.From, at, tail.Content[at:], rest[at:])
		}
	}
}

// common is the length of the longest common prefix.
func common(a, b string) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

// checkTime checks that no operation reports a tail below one that was observed before its
// invocation. The search implies this for operations, but this check also covers live readers, and
// names both observations.
func (s *streamHistory) checkTime(f *faults) {
	sights := s.sights()
	next, seen := 0, Sight{}
	for _, o := range s.tailReports() {
		for ; next < len(sights) && sights[next].At < o.Invoked; next++ {
			if sights[next].Tail > seen.Tail {
				seen = sights[next]
			}
		}
		if o.Tail < seen.Tail {
			f.add(Receded, "the tail was seen at %d at %v, and then %v", seen.Tail, seen.At, o)
		}
	}
}

// tailReports returns the operations that report the tail, in invocation order.
func (s *streamHistory) tailReports() []*Op {
	var list []*Op
	for _, o := range s.ops {
		if o.reportsTail() {
			list = append(list, o)
		}
	}
	slices.SortFunc(list, func(a, b *Op) int { return cmp.Compare(a.Invoked, b.Invoked) })
	return list
}

// sights returns all observations of the tail in time order.
func (s *streamHistory) sights() []Sight {
	var list []Sight
	for _, o := range s.ops {
		if o.reportsTail() {
			list = append(list, Sight{o.Returned, o.Tail})
		}
	}
	for _, tail := range s.tails {
		list = append(list, tail.Sights...)
	}
	slices.SortFunc(list, func(a, b Sight) int { return cmp.Compare(a.At, b.At) })
	return list
}

// checkReplicas checks that all nodes agree on the stream's final state.
func (s *streamHistory) checkReplicas(f *faults) {
	for _, other := range s.finals[min(1, len(s.finals)):] {
		one := s.finals[0]
		switch {
		case one.Present != other.Present || one.Closed != other.Closed || one.Tail != other.Tail:
			f.add(Diverged, "node %d says present %v closed %v tail %d, node %d present %v closed %v tail %d",
				one.Node, one.Present, one.Closed, one.Tail, other.Node, other.Present, other.Closed, other.Tail)
		case one.Content != other.Content:
			f.add(Diverged, "node %d has %d bytes, node %d has %d, the same up to %d",
				one.Node, len(one.Content), other.Node, len(other.Content), common(one.Content, other.Content))
		}
	}
}
