package search

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// maxAttempts bounds the combinations of differing bytes that are hashed side by side.
const maxAttempts = 16

// verdict is what a stream's digest proves.
type verdict struct {
	claims []claim
	// refuted says that bytes with a proof by key were among those that contradict the digest.
	refuted bool
}

// attempt is one way to fill a stream up to a position.
type attempt struct {
	state   stream.DigestCheck
	last    *step
	changes int // number of switches to bytes other than those of the previous object
	// presumed means that the attempt begins in a state of the stream, and has only bytes that have
	// another proof.
	presumed bool
}

// step is an element of an attempt's list, newest first: bytes that it has hashed, or a witness
// whose digest it had.
type step struct {
	interval
	in      []*stored // all that have these bytes
	witness *witness
	before  *step
}

// choice is one of the different contents that the places have for some positions.
type choice struct {
	data     []byte
	in       []*stored
	presumed bool
}

// hashing is the check of one stream against its digest.
type hashing struct {
	*query
	t        *target
	ranges   []*stored  // sorted by position
	presumed []claim    // what other proofs claim
	marks    []*witness // witnesses with a comparable digest, sorted by tail
}

// checkDigest returns what the digest proves of some ranges of a stream. presumed are the claims of
// the other proofs.
func (q *query) checkDigest(ctx context.Context, t *target, ranges []*stored, presumed []claim) (*verdict, error) {
	v := new(verdict)
	if !t.hasDigest || !slices.ContainsFunc(ranges, func(s *stored) bool { return t.wanted.overlaps(s.interval()) }) {
		return v, nil
	}
	h := &hashing{query: q, t: t, ranges: slices.Clone(ranges), presumed: presumed}
	slices.SortStableFunc(h.ranges, func(a, b *stored) int { return cmp.Compare(a.entry.From, b.entry.From) })
	byObject, covered := groupByObject(h.ranges), interval{t.digest.From(), t.Tail}
	for _, w := range t.witnesses {
		if w.digest == nil || w.digest.From != covered.from {
			continue
		} else if w.tail <= t.Tail {
			h.marks = append(h.marks, w)
		} else if continues, err := h.continuedBy(ctx, w, byObject); err != nil {
			return nil, err
		} else if continues {
			v.claims = append(v.claims, t.claimsOf(w, byObject, covered, ByDigest)...)
		}
	}
	slices.SortStableFunc(h.marks, func(a, b *witness) int { return cmp.Compare(a.tail, b.tail) })
	for _, start := range h.starts() {
		if h.covers(v.claims) {
			break
		}
		attempts, err := h.run(ctx, start)
		if err != nil {
			return nil, err
		}
		for _, a := range attempts {
			if !a.state.Equal(t.digest) {
				v.refuted = v.refuted || a.presumed
				continue
			}
			for s := a.last; s != nil; s = s.before {
				if s.witness != nil {
					v.claims = append(v.claims, t.claimsOf(s.witness, byObject, interval{covered.from, s.witness.tail}, ByDigest)...)
				}
				for _, in := range s.in {
					v.claims = append(v.claims, claim{s.interval, in, ByDigest})
				}
			}
		}
	}
	return v, nil
}

// starts returns the positions from which to hash, the cheaper one first. From the tail of a
// witness with wanted bytes, only the later ones are needed. Otherwise the hash must begin before
// all wanted bytes, in a state that the stream has had.
func (h *hashing) starts() []uint64 {
	first := h.t.digest.From()
	for _, w := range h.marks {
		if w.ours && w.tail == w.offsets && w.tail <= h.t.wanted[0].from {
			first = w.tail
		}
	}
	if i := slices.IndexFunc(h.marks, func(w *witness) bool { return len(w.extents) > 0 && !w.ours }); i >= 0 && h.marks[i].tail > first {
		return []uint64{h.marks[i].tail, first}
	}
	return []uint64{first}
}

// covers reports whether claims have all wanted bytes.
func (h *hashing) covers(claims []claim) bool {
	missing := h.t.wanted
	for _, c := range claims {
		if missing.overlaps(c.interval) {
			missing = missing.without(c.interval)
		}
	}
	return len(missing) == 0
}

// continuedBy reports whether the stream's digest leads to that of a later witness, with the bytes
// that this has in between.
func (h *hashing) continuedBy(ctx context.Context, w *witness, byObject map[coldobject.ID][]*stored) (bool, error) {
	state, at := h.t.digest, h.t.Tail
	for _, x := range w.extents {
		i := slices.IndexFunc(byObject[x.object], func(s *stored) bool { return s.place == w.place && s.matches(x) })
		for i >= 0 && x.clip(byObject[x.object][i].interval()).has(at) {
			s := byObject[x.object][i]
			next := interval{at, min(x.to, s.blockEnd(at))}
			data, err := h.chunks.read(ctx, s, next)
			if data == nil {
				return false, err
			}
			state, at = state.Add(data), next.to
		}
	}
	return at == w.tail && state.Equal(w.digest.Check(h.t.JSON)), nil
}

// run hashes from a position to the tail, and returns the attempts that get there. Bytes that
// nothing has end all attempts; the digest of a later witness begins a new one.
func (h *hashing) run(ctx context.Context, at uint64) (attempts []attempt, _ error) {
	t, marks, waiting := h.t, h.marks, h.ranges
	if at == t.digest.From() {
		attempts = []attempt{{state: stream.NewDigestCheck(at, t.JSON), presumed: true}}
	}
	var open []*stored // the ranges that have the position
	for {
		for ; len(marks) > 0 && marks[0].tail <= at; marks = marks[1:] {
			if marks[0].tail == at {
				attempts = h.pass(attempts, marks[0])
			}
		}
		switch {
		case at == t.Tail || len(attempts) == 0 && len(marks) == 0:
			return attempts, nil
		case len(attempts) == 0:
			at = marks[0].tail
			continue
		}
		for ; len(waiting) > 0 && waiting[0].entry.From <= at; waiting = waiting[1:] {
			open = append(open, waiting[0])
		}
		open = slices.DeleteFunc(open, func(s *stored) bool { return s.entry.To <= at })
		next := interval{at, t.Tail}
		if len(marks) > 0 {
			next.to = marks[0].tail
		}
		choices, err := h.choices(ctx, &next, open, waiting)
		if err != nil {
			return nil, err
		}
		attempts, at = h.extend(attempts, next, choices), next.to
	}
}

// pass notes a witness in the attempts that have its digest, or begins one with it.
func (h *hashing) pass(attempts []attempt, w *witness) []attempt {
	state := w.digest.Check(h.t.JSON)
	i := slices.IndexFunc(attempts, func(a attempt) bool { return a.state.Equal(state) })
	if i < 0 {
		i, attempts = len(attempts), append(attempts, attempt{state: state, presumed: w.ours && w.tail == w.offsets})
	}
	attempts[i].last = &step{witness: w, before: attempts[i].last}
	return attempts
}

// choices shortens next to positions that are read in one piece, and returns their contents. Where
// the state has the bytes, there is no other choice.
func (h *hashing) choices(ctx context.Context, next *interval, open, waiting []*stored) (choices []choice, _ error) {
	wanted := h.t.wanted.after(next.from)
	isWanted := len(wanted) > 0 && wanted[0].has(next.from)
	if isWanted {
		next.to = min(next.to, wanted[0].to)
	} else if len(wanted) > 0 {
		next.to = min(next.to, wanted[0].from)
	}
	if !isWanted && h.read != nil {
		own := interval{next.from, min(next.to, next.from+MaxRead)}
		switch data, err := h.read(ctx, &h.t.Stream, own.from, own.to); {
		case err == nil && uint64(len(data)) == own.to-own.from:
			*next = own
			return []choice{{data: data, presumed: true}}, nil
		case err != nil && !manifest.IsLost(err) && !errors.Is(err, stream.ErrTrimmed):
			return nil, err
		}
	}
	if len(waiting) > 0 {
		next.to = min(next.to, waiting[0].entry.From)
	}
	for _, s := range open {
		next.to = min(next.to, s.blockEnd(next.from))
	}
	for _, s := range open {
		data, err := h.chunks.read(ctx, s, *next)
		if err != nil {
			return nil, err
		} else if data == nil {
			continue
		}
		i := slices.IndexFunc(choices, func(c choice) bool { return bytes.Equal(c.data, data) })
		if i < 0 {
			i, choices = len(choices), append(choices, choice{data: data})
		}
		choices[i].in = append(choices[i].in, s)
		choices[i].presumed = choices[i].presumed || slices.ContainsFunc(h.presumed, func(c claim) bool { return c.in == s && c.has(next.from) })
	}
	return choices, nil
}

// extend continues each attempt with each choice. Of too many, it keeps those that change their
// source least.
func (h *hashing) extend(attempts []attempt, at interval, choices []choice) (next []attempt) {
	for _, a := range attempts {
		for _, c := range choices {
			b := attempt{a.state.Add(c.data), a.last, a.changes, a.presumed && c.presumed}
			if len(choices) > 1 && a.last != nil && !sameSource(a.last.in, c.in) {
				b.changes++
			}
			switch last := a.last; {
			case len(c.in) == 0:
			case last != nil && last.to == at.from && slices.Equal(last.in, c.in):
				b.last = &step{interval: interval{last.from, at.to}, in: c.in, before: last.before}
			default:
				b.last = &step{interval: at, in: c.in, before: last}
			}
			next = append(next, b)
		}
	}
	slices.SortStableFunc(next, func(a, b attempt) int { return cmp.Compare(a.changes, b.changes) })
	return next[:min(len(next), maxAttempts)]
}

// sameSource reports whether two lists of ranges have one from the same term in the same place.
func sameSource(a, b []*stored) bool {
	return slices.ContainsFunc(a, func(x *stored) bool {
		return slices.ContainsFunc(b, func(y *stored) bool { return x.place == y.place && leadershipOf(x.id) == leadershipOf(y.id) })
	})
}
