package placement

import (
	"cmp"
	"fmt"
	"slices"

	"ursula/control/membership"
)

// Split is a group that is to give half of its slots to a new group, or all of them.
type Split struct {
	Group uint32
	All   bool
	Why   string
}

func (s Split) String() string { return fmt.Sprintf("group %d: split (%s)", s.Group, s.Why) }

// When a group is too large, or groups are too few.
const (
	maxStreams = 250_000 // of a group; a split stops their writes for about 0.1 s
	maxBytes   = 1 << 40 // the same, unless it has fewer streams than fewStreams: a large one cannot be divided
	fewStreams = 100
	perNode    = 4 // groups for each node, at least: with fewer, shares are uneven
)

// NextSplit returns the most urgent split. There is one at a time, and only on nodes that all answer: it ends when all
// of them have the new group's state on disk. While the members move cold objects from one store to another, a new group would
// get no list, and nodes would not know where to look for its objects.
func NextSplit(v Input, now Placement) (next Split, due bool) {
	if v.Splitting || len(v.Groups) >= membership.MaxGroups || now.Groups != nil && !v.Shared {
		return next, false
	}
	groups := slices.DeleteFunc(slices.Clone(v.Groups), func(g GroupLoad) bool { return !v.divisible(g, now) })
	slices.SortStableFunc(groups, func(a, b GroupLoad) int {
		return cmp.Or(cmp.Compare(b.Slots, a.Slots), cmp.Compare(b.Streams, a.Streams))
	})
	for _, why := range []func(GroupLoad) string{now.separate, tooLarge, v.tooFew(now)} {
		for _, g := range groups {
			if reason := why(g); reason != "" {
				return Split{Group: g.ID, All: g.ID == 0 && now.Groups != nil, Why: reason}, true
			}
		}
	}
	return next, false
}

// divisible reports whether a group can be split now: it has slots to give, and is where it is to be.
func (v Input) divisible(g GroupLoad, now Placement) bool {
	answers := func(id string) bool {
		return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.ID == id && n.Ready })
	}
	return g.Slots > 1 && g.Settled && len(g.Voters) > 0 && slices.Equal(sorted(g.Voters), now.Of(g.ID, sorted(g.Voters))) &&
		!slices.ContainsFunc(g.Voters, func(id string) bool { return !answers(id) })
}

// separate has the member list alone in group 0, on a few nodes, as soon as groups are on some of the members only.
func (p Placement) separate(g GroupLoad) string {
	if g.ID != 0 || p.Groups == nil {
		return ""
	}
	return "the member list gets a group of its own"
}

func tooLarge(g GroupLoad) string {
	switch {
	case g.Streams > maxStreams:
		return fmt.Sprintf("it has %d streams", g.Streams)
	case g.Bytes > maxBytes && g.Streams >= fewStreams:
		return fmt.Sprintf("it has %d GiB", g.Bytes>>30)
	}
	return ""
}

// tooFew has a group split that has more than a fair part of the slots, if each node is to have some groups of its own. So
// all groups split when the cluster has become larger than their number allows, and every node has twice as many.
func (v Input) tooFew(now Placement) func(GroupLoad) string {
	nodes, slots := 0, 0
	for _, n := range v.Nodes {
		if n.holdsGroups() {
			nodes++
		}
	}
	for _, g := range v.Groups {
		slots += g.Slots
	}
	most := 1.1 * float64(slots) / float64(cmp.Or(v.PerNode, perNode)*nodes) // halves may differ by one
	return func(g GroupLoad) string {
		if now.Groups == nil || float64(g.Slots) <= most {
			return ""
		}
		return fmt.Sprintf("%d nodes need more groups", nodes)
	}
}

// AfterSplit returns the view after a split: the new group has half of the load, or all, and begins on the same nodes.
func (v Input) AfterSplit(s Split) Input {
	v.Groups = slices.Clone(v.Groups)
	parent := &v.Groups[s.Group]
	child := *parent
	child.ID = uint32(len(v.Groups))
	if !s.All {
		child.Slots, child.Bytes, child.Streams, child.Appends = parent.Slots/2, parent.Bytes/2, parent.Streams/2, parent.Appends/2
	}
	parent.Slots -= child.Slots
	parent.Bytes -= child.Bytes
	parent.Streams -= child.Streams
	parent.Appends -= child.Appends
	v.Groups = append(v.Groups, child)
	return v
}
