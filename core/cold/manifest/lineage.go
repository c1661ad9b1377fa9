package manifest

import (
	"fmt"
	"slices"
)

// Span is the part of a group's log that one leadership wrote.
//
// A span has a random ID, because terms and log indexes cannot reveal a divergence. Two nodes that
// run on copies of one data directory can write different commands at the same term and index. The
// IDs of their spans still differ.
type Span struct {
	Term  uint64 `json:"term"`
	ID    string `json:"id"`    // random; empty for the log before the first recorded leadership
	First uint64 `json:"first"` // index of the command that recorded the span
	Last  uint64 `json:"last"`  // index of the span's last command
	// Pinned keeps the span in the lineage when Extend drops old spans. CheckRoot accepts a root
	// only if the lineage has the span of the leader that wrote it. So a span stays pinned as long
	// as a root by its leader may still be stored. That root can be in the current object store, or
	// in one that the cluster used earlier and may return to.
	Pinned bool `json:"pinned,omitempty"`
}

// Lineage identifies a state of a group by the leaderships that led to it. It has one Span per
// leadership, oldest first. The first span has no ID, and covers the log before the first recorded
// leadership. The last span ends at the state's last command. Methods never modify their receiver.
type Lineage []Span

// These constants limit which spans Extend keeps: the newest maxRecentSpans spans, and the newest
// maxPinnedSpans of the pinned ones.
const (
	maxRecentSpans = 64
	maxPinnedSpans = 8
	// afterPinned is the number of further spans that Extend keeps after each pinned span.
	//
	// The lineage must keep the span of the leader that last claimed the root (see Writer.Claim).
	// Normally that span is pinned. But pinning is a separate step after the claim, and the leader
	// may crash in between. The span of the root's previous writer then stays pinned, and the
	// crashed leader's span follows closely after it. Keeping a few spans after each pinned one
	// therefore keeps the crashed leader's span too.
	afterPinned = 3
)

// At returns the lineage as it was at the given log index. It drops the spans that begin after that
// index, and truncates the span that contains it. If the index is beyond the newest span, At
// extends that span to it. If l is empty, no leadership has been recorded, and the result is one
// span without an ID.
func (l Lineage) At(applied uint64) Lineage {
	if len(l) == 0 {
		return Lineage{{Last: applied}}
	}
	n := len(l)
	for n > 1 && l[n-1].First > applied {
		n--
	}
	at := slices.Clone(l[:n])
	if n == len(l) || applied < at[n-1].Last {
		at[n-1].Last = applied
	}
	return at
}

// Head returns the newest span.
func (l Lineage) Head() Span {
	if len(l) == 0 {
		return Span{}
	}
	return l[len(l)-1]
}

// Extend returns the lineage with the span of a new leadership appended. To bound the lineage's
// size, it drops every old span except:
//   - the newest maxRecentSpans spans, counting the new one;
//   - the very first span, and the newest maxPinnedSpans pinned spans;
//   - the few spans (see afterPinned) that follow the first span or one of those pinned spans.
func (l Lineage) Extend(next Span) Lineage {
	keep, pinned := make([]bool, len(l)+afterPinned), 0
	for i, s := range slices.Backward(l) {
		if s.Pinned {
			pinned++
		}
		if i == 0 || s.Pinned && pinned <= maxPinnedSpans {
			for j := range 1 + afterPinned {
				keep[i+j] = true
			}
		}
	}
	var kept Lineage
	for i, s := range l {
		if keep[i] || len(l)-i < maxRecentSpans {
			kept = append(kept, s)
		}
	}
	return append(kept, next)
}

// Pin updates which spans are pinned (see Span.Pinned), and returns the result as a copy of l. Call
// it after the leader of the given term has claimed the group's root. It makes two changes:
//   - It pins the span of that term, whose leader is now the root's last writer.
//   - It unpins the span with the ID replacedID, whose leader wrote the root that the claim has
//     overwritten.
//
// Other pinned spans stay pinned. Their leaders may have written the group's root in an object
// store that the cluster used earlier. If the cluster switches back to that store, CheckRoot needs
// the span to accept the root there.
func (l Lineage) Pin(term uint64, replacedID string) Lineage {
	pinned := slices.Clone(l)
	for i, s := range pinned {
		pinned[i].Pinned = s.ID != "" && (s.Term == term || s.Pinned && s.ID != replacedID)
	}
	return pinned
}

// includes reports whether l contains the last command of the other lineage, and therefore all its
// earlier commands.
func (l Lineage) includes(other Lineage) bool {
	head := other.Head()
	return slices.ContainsFunc(l, func(s Span) bool { return s.ID == head.ID && s.Last >= head.Last })
}

// includesUnrecorded reports whether l includes all commands of the checkpoint in r. It is for a
// root that has no lineage, because the leader that wrote it ran an older release.
//
// Such a leader does not add a span to the group's lineage, so its commands extend the span of the
// leader before it. That is the last span whose term is lower than the root's. includesUnrecorded
// checks that this span reaches the root's log index.
func (l Lineage) includesUnrecorded(r *Root) bool {
	for _, s := range slices.Backward(l) {
		if s.ID == "" || s.Term < r.Term {
			return r.Applied <= s.Last
		}
		if s.Term == r.Term {
			return false // this term's leader recorded a span, so it is not the leader that wrote r
		}
	}
	return r.Applied == 0
}

// CheckRoot checks that l includes every command that the root's writer had applied. If l lacks
// one, CheckRoot returns an error that wraps ErrBehind. The root and l must belong to the same
// store and epoch.
func (l Lineage) CheckRoot(r *Root) error {
	if len(r.Lineage) > 0 && l.includes(r.Lineage) || len(r.Lineage) == 0 && l.includesUnrecorded(r) {
		return nil
	}
	return fmt.Errorf("%w: %s (term %d, log index %d) is from a history that this data directory does not have",
		ErrBehind, RootKey(r.Group), r.Term, max(r.Applied, r.Lineage.Head().Last))
}

// CheckConfirmed checks that l reaches the log index that the heartbeat reports for a group
// (GroupStatus.Confirmed). The leader of the given term had applied the log up to that index. So if
// l has a span for that term which ends at a lower index, commands were lost, and the error wraps
// ErrBehind.
//
// Call it only after CheckRoot has passed, which shows that l has not diverged from the object
// store. CheckConfirmed cannot detect a divergence: it finds the span by its term, and two diverged
// copies of a cluster can use the same terms.
func (l Lineage) CheckConfirmed(group uint32, term, index uint64) error {
	for _, s := range l {
		if s.ID != "" && s.Term == term && s.Last < index {
			return fmt.Errorf("%w: according to %s, group %d reached log index %d in term %d, and this data directory only %d",
				ErrBehind, HeartbeatKey, group, index, term, s.Last)
		}
	}
	return nil
}

// Relation says how one state of a group relates to another.
type Relation int

// The relations of a first state to a second one.
const (
	Same       Relation = iota
	Ancestor            // the second state includes all commands of the first, and more
	Descendant          // the first state includes all commands of the second, and more
	Diverged            // neither state is known to include all commands of the other
)

// String returns the relation's name in lower case.
func (r Relation) String() string {
	return [...]string{"same", "ancestor", "descendant", "diverged"}[r]
}

// Compare returns the relation between two states of one group, which must belong to the same store
// and epoch. There are three special cases:
//   - Compare ignores the last leaderships of a lineage if they committed nothing but their own
//     span (see withoutIdleSpans). A node with an outdated disk adds such a span if it becomes
//     leader before it detects the problem and stops. Its state must still count as an ancestor,
//     and not as diverged.
//   - States that are more than 64 leaderships apart may be reported as Diverged, because a lineage
//     drops old spans.
//   - States without recorded leaderships are compared by log index.
func Compare(a, b Lineage) Relation {
	a, b = a.withoutIdleSpans(), b.withoutIdleSpans()
	return relation(b.includes(a), a.includes(b))
}

// CompareRoot is like Compare, but the first of the two states is the checkpoint in r. If the group
// has written no checkpoint in the root's store epoch yet, r counts as the empty state, which is an
// ancestor of all other states.
func CompareRoot(r *Root, l Lineage) Relation {
	if r.Applied == 0 {
		return Compare(nil, l)
	}
	if len(r.Lineage) > 0 {
		return Compare(r.Lineage.At(r.Applied), l)
	}
	l = l.withoutIdleSpans()
	head, older := l.Head(), l.includesUnrecorded(r)
	return relation(older, r.Applied >= head.Last && (older || head.ID == ""))
}

func relation(older, newer bool) Relation {
	switch {
	case older && newer:
		return Same
	case older:
		return Ancestor
	case newer:
		return Descendant
	}
	return Diverged
}

// withoutIdleSpans returns l without the idle spans at its end. A new leader's first command adds
// its span to the lineage. The span is idle if that is its only command, which means that its
// leader has changed nothing else.
func (l Lineage) withoutIdleSpans() Lineage {
	if len(l) == 0 {
		return l.At(0)
	}
	for len(l) > 1 && l.Head().Last <= l.Head().First {
		l = l[:len(l)-1]
	}
	return l
}
