package linear

import (
	"slices"
	"time"
)

// attempts summarizes all attempts of one append.
type attempts struct {
	sent      time.Duration // when the first attempt was sent
	confirmed time.Duration // when the append was first acknowledged, or never
	tail      int64         // end position, according to the attempt that stored the append
	producer  bool          // sent with producer headers, so it may reach several incarnations
	possible  bool          // some attempt may have taken effect
}

func (s *streamHistory) appends() map[Token]*attempts {
	all := map[Token]*attempts{}
	for _, o := range s.ops {
		if o.Kind != Append {
			continue
		}
		a := all[o.Token]
		if a == nil {
			a = &attempts{sent: o.Invoked, confirmed: never, producer: o.Producer > 0}
			all[o.Token] = a
		}
		a.sent = min(a.sent, o.Invoked)
		switch o.Outcome {
		case OK:
			a.tail = o.Tail
			fallthrough
		case Repeated:
			a.confirmed = min(a.confirmed, o.Returned)
			fallthrough
		case Unknown:
			a.possible = true
		}
	}
	return all
}

// inherited returns the appends with which the stream was created.
func (s *streamHistory) inherited() map[Token]bool {
	tokens := map[Token]bool{}
	for _, o := range s.ops {
		for _, token := range o.Inherits {
			tokens[token] = true
		}
	}
	return tokens
}

// checkContent compares one node's final content with what was sent and acknowledged. checkReplicas
// covers the other nodes.
func (s *streamHistory) checkContent(f *faults) {
	places, err := locate([]byte(s.finals[0].Content))
	if err != nil {
		f.add(Torn, "the final content: %v", err)
	}
	known, inherited := s.appends(), s.inherited()
	counts := map[Token]int{}
	for _, p := range places {
		s.checkLocation(f, "the final content", p, known[p.Token], inherited)
		counts[p.Token]++
		if counts[p.Token] == 2 {
			f.add(Doubled, "append %v", p.Token)
		}
	}
	checkLost(f, known, counts)
	checkOrder(f, places, known)
}

// checkLocation checks that an append that was read belongs to the stream, and is at its
// acknowledged position.
func (s *streamHistory) checkLocation(f *faults, where any, p Location, a *attempts, inherited map[Token]bool) {
	switch {
	case a == nil && !inherited[p.Token] || a != nil && !a.possible:
		f.add(Invented, "%v: append %v was never sent here, or was refused", where, p.Token)
	case a != nil && a.tail != 0 && a.tail != p.End && (s.single || !a.producer):
		f.add(Misplaced, "%v: append %v was acknowledged as ending at %d and ends at %d", where, p.Token, a.tail, p.End)
	}
}

// checkExcerpts checks the reads that the search leaves out. The final content locates the appends
// that had no answer.
func (s *streamHistory) checkExcerpts(f *faults) {
	if !slices.ContainsFunc(s.ops, func(o *Op) bool { return o.Excerpt != nil }) {
		return
	}
	known, inherited, final := s.appends(), s.inherited(), map[Token]int64{}
	lasts := s.single && len(s.finals) > 0
	if lasts {
		places, _ := locate([]byte(s.finals[0].Content)) // checkContent reports the error
		for _, p := range places {
			final[p.Token] = p.End
		}
	}
	for _, o := range s.ops {
		for _, p := range o.Excerpt {
			s.checkLocation(f, o, p, known[p.Token], inherited)
			if lasts && final[p.Token] != p.End {
				f.add(Misplaced, "%v: append %v ends at %d, which it does not in the final content", o, p.Token, p.End)
			}
		}
	}
}

// checkLost reports all lost appends as one fault, because they are usually lost together.
func checkLost(f *faults, known map[Token]*attempts, counts map[Token]int) {
	lost, first := 0, Token{}
	for token, a := range known {
		if a.confirmed == never || counts[token] > 0 {
			continue
		}
		lost++
		if lost == 1 || a.confirmed < known[first].confirmed {
			first = token
		}
	}
	if lost > 0 {
		f.add(Lost, "%d acknowledged appends, the first of them %v, acknowledged at %v", lost, first, known[first].confirmed)
	}
}

// checkOrder checks that no append precedes one that was acknowledged before it was sent. It scans
// the content, and compares each acknowledgement time with the latest send time so far.
func checkOrder(f *faults, places []Location, known map[Token]*attempts) {
	var latest time.Duration
	var by Token
	for _, p := range places {
		a := known[p.Token]
		if a == nil {
			continue
		}
		if a.confirmed < latest {
			f.add(Reordered, "append %v, acknowledged at %v, comes after %v, sent at %v", p.Token, a.confirmed, by, latest)
		}
		if a.sent > latest {
			latest, by = a.sent, p.Token
		}
	}
}

// checkReads checks that every read consists of whole appends.
func (s *streamHistory) checkReads(f *faults) {
	for _, o := range s.ops {
		if o.Torn != "" {
			f.add(Torn, "%v: %s", o, o.Torn)
		}
	}
}
