package linear

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// never is later than every moment of a history.
const never = time.Duration(math.MaxInt64)

// streamHistory is one stream's part of a history.
type streamHistory struct {
	stream string
	ops    []*Op
	single bool // no deletion was attempted, so the stream has one incarnation
	tails  []*Tail
	finals []*Final
}

// splitByStream splits a history by streams, in the order in which they first appear. It skips
// operations on buckets.
func splitByStream(h *History) []*streamHistory {
	byName := map[string]*streamHistory{}
	var all []*streamHistory
	of := func(stream string) *streamHistory {
		if byName[stream] == nil {
			byName[stream] = &streamHistory{stream: stream, single: true}
			all = append(all, byName[stream])
		}
		return byName[stream]
	}
	for i := range h.Ops {
		if h.Ops[i].OnBucket() {
			continue
		}
		s := of(h.Ops[i].Stream)
		s.ops = append(s.ops, &h.Ops[i])
		s.single = s.single && h.Ops[i].Kind != Delete
	}
	for i := range h.Tails {
		s := of(h.Tails[i].Stream)
		s.tails = append(s.tails, &h.Tails[i])
	}
	for i := range h.Finals {
		s := of(h.Finals[i].Stream)
		if h.Finals[i].Present || s.expiry() == 0 { // it may expire between two answers
			s.finals = append(s.finals, &h.Finals[i])
		}
	}
	return all
}

// operations returns the input of the search, without operations that neither changed nor observed
// the stream. An operation of unknown outcome stays open to the end, unless the history bounds the
// time at which it can take effect: each open one can double the search.
func (s *streamHistory) operations() []porcupine.Operation {
	places := s.positions()
	ends := s.ends(places)
	var list []porcupine.Operation
	add := func(m *move, end time.Duration) {
		list = append(list, porcupine.Operation{
			ClientId: m.Client, Input: m, Call: int64(min(s.begin(m), end)), Return: int64(end),
		})
	}
	for _, o := range s.ops {
		if o.Outcome != Refused && o.Outcome != Unknown && o.Outcome != Part {
			add(newMove(o), o.Returned)
		}
		if (o.Outcome == OK || o.Outcome == Repeated) && s.mayReachTwoIncarnations(o) {
			first := *o
			first.Outcome = Unknown
			add(newMove(&first), o.Returned)
		}
	}
	crashes := map[time.Duration]bool{}
	for _, o := range s.open() {
		end := s.end(o, ends)
		if !s.matters(o, end) {
			continue
		}
		if o.Deadline != 0 && !crashes[o.Deadline] {
			crashes[o.Deadline] = true
			add(&move{Op: &Op{Stream: s.stream, Kind: "crash", Invoked: o.Deadline, Deadline: o.Deadline}, crash: true}, o.Deadline)
		}
		m := newMove(o)
		m.end, m.open = places[o.Token], end == never && o.Deadline == 0
		add(m, min(end, cmp.Or(o.Deadline, never)))
		if s.mayReachTwoIncarnations(o) {
			resent := *m
			add(&resent, min(end, cmp.Or(o.Deadline, never)))
		}
	}
	add(&move{Op: &Op{Stream: s.stream, Kind: "end", Invoked: never - 1}, last: true}, never-1)
	return list
}

// mayReachTwoIncarnations reports whether an append that was not refused may be in two incarnations
// of the stream. A server resends a producer's append if the answer is lost. A stream that was
// deleted and created again in between does not know the producer, and accepts its first append
// once more.
func (s *streamHistory) mayReachTwoIncarnations(o *Op) bool {
	return o.Kind == Append && o.Producer > 0 && o.Seq == 0 &&
		slices.ContainsFunc(s.ops, func(d *Op) bool {
			return d.Kind == Delete && d.Invoked <= o.Returned && (d.Outcome == Unknown || d.Outcome == OK && d.Returned >= o.Invoked)
		})
}

// open returns the operations of unknown outcome. With a single incarnation, it keeps only the
// first attempt of each: that may take effect as late as any retry, and at most one attempt has an
// effect.
func (s *streamHistory) open() (list []*Op) {
	first := map[attempt]*Op{}
	for _, o := range s.ops {
		if o.Outcome != Unknown {
			continue
		}
		key := attempt{o.Kind, o.Token, o.Deadline}
		before := first[key]
		switch {
		case before == nil || !s.single:
			first[key] = o
			list = append(list, o)
		case o.Invoked < before.Invoked:
			first[key] = o
			list[slices.Index(list, before)] = o
		}
	}
	return list
}

// attempt is the key shared by all attempts of one operation on a stream.
type attempt struct {
	kind     Kind
	token    Token
	deadline time.Duration
}

// begin returns the earliest time at which an operation can take effect. A single incarnation only
// grows, so an append of unknown outcome follows every read that lacks it, and every response with
// a tail before its known end.
func (s *streamHistory) begin(m *move) time.Duration {
	at := m.Invoked
	if !s.single || m.Kind != Append || m.Outcome != Unknown {
		return at
	}
	for _, o := range s.ops {
		if o.Invoked > at && o.reportsTail() && (o.Tail < m.end || o.Kind == Read && !slices.Contains(o.Content, m.Token)) {
			at = o.Invoked
		}
	}
	return at
}

// end returns the latest time at which an open operation can take effect.
func (s *streamHistory) end(o *Op, ends map[Token]time.Duration) time.Duration {
	if known, ok := ends[o.Token]; ok && o.Kind == Append && s.single {
		return max(known, o.Invoked)
	}
	return never
}

// matters reports whether an operation of unknown outcome can explain any response. An append that
// was never observed cannot, if the stream has a single incarnation whose final content was read.
// An expired stream has no final content.
func (s *streamHistory) matters(o *Op, end time.Duration) bool {
	if !o.writes() {
		return false
	}
	return o.Kind != Append || !s.single || len(s.finals) == 0 || end != never
}

// positions maps appends to the end positions at which they were read. This prunes the search,
// since no order that puts an append elsewhere can explain the reads.
func (s *streamHistory) positions() map[Token]int64 {
	places := map[Token]int64{}
	if !s.single || len(s.finals) == 0 {
		return s.positionsInReads()
	}
	content, _ := locate([]byte(s.finals[0].Content)) // checkContent reports the error
	for _, p := range content {
		places[p.Token] = p.End
	}
	return places
}

// positionsInReads locates appends without a final content. It omits those of producers, which each
// incarnation may store again.
func (s *streamHistory) positionsInReads() map[Token]int64 {
	appends, places := map[Token]*Op{}, map[Token]int64{}
	for _, o := range s.ops {
		if o.Kind == Append {
			appends[o.Token] = o
		}
	}
	for _, o := range s.ops {
		end := o.Tail
		for i := len(o.Content) - 1; i >= 0 && o.Outcome == OK && appends[o.Content[i]] != nil; i-- {
			a := appends[o.Content[i]]
			if a.Producer == 0 {
				places[a.Token] = end
			}
			end -= int64(a.Size)
		}
	}
	return places
}

// ends maps each append to the earliest time at which it was certainly stored: a read contained it,
// a response had a tail at or beyond its end, or an attempt was acknowledged. With a single
// incarnation, no attempt has an effect after that time.
func (s *streamHistory) ends(places map[Token]int64) map[Token]time.Duration {
	ends := map[Token]time.Duration{}
	seen := func(token Token, at time.Duration) {
		if before, ok := ends[token]; !ok || at < before {
			ends[token] = at
		}
	}
	for _, o := range s.ops {
		switch {
		case o.Kind == Append && (o.Outcome == OK || o.Outcome == Repeated):
			seen(o.Token, o.Returned)
		case o.Kind == Read && o.Outcome == OK:
			for _, token := range o.Content {
				seen(token, o.Returned)
			}
		case o.Kind == Append && o.Outcome == Unknown && places[o.Token] != 0:
			for _, later := range s.ops {
				if later.reportsTail() && later.Tail >= places[o.Token] {
					seen(o.Token, later.Returned)
				}
			}
		}
	}
	return ends
}
