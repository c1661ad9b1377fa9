package placement

import (
	"cmp"
	"fmt"
	"slices"

	"ursula/control/membership"
)

// Split is a decision to move half of a group's slots (hash ranges of stream names), or all of
// them, to a new group, the child.
type Split struct {
	Group uint32
	All   bool
	Why   string
}

func (s Split) String() string { return fmt.Sprintf("group %d: split (%s)", s.Group, s.Why) }

// perNode is the minimum number of groups per node. With fewer, the load cannot be spread evenly.
const perNode = 4

// maxSplitTerm is the last Raft term in which a group can split: the number by which a child refers
// to an object of its parent has 19 bits for the term. A split that is planned later is never
// completed, and holds up the removal of members.
const maxSplitTerm = 1<<19 - 1

// NextSplit chooses the group to split next. due is false if no group needs a split, or if splits
// must wait:
//   - No group is split while another split is in progress.
//   - A group with an unreachable voter is not split, because a split finishes only when all voters
//     have the child's state on disk.
//   - No group is split while the placement has replica sets but the members use different object
//     stores, as during a migration. The child would get no replica set, and nodes would not know
//     where to find its objects.
func NextSplit(v Input, current Placement) (next Split, due bool) {
	if v.Splitting || len(v.Groups) >= membership.MaxGroups || current.Groups != nil && !v.Shared {
		return next, false
	}
	groups := slices.DeleteFunc(slices.Clone(v.Groups), func(g GroupLoad) bool { return !v.divisible(g, current) })
	slices.SortStableFunc(groups, func(a, b GroupLoad) int {
		return cmp.Or(cmp.Compare(b.Slots, a.Slots), cmp.Compare(b.Streams, a.Streams))
	})
	for _, why := range []func(GroupLoad) string{current.separate, v.tooLarge, v.tooFew(current)} {
		for _, g := range groups {
			if reason := why(g); reason != "" {
				return Split{Group: g.ID, All: g.ID == 0 && current.Groups != nil, Why: reason}, true
			}
		}
	}
	return next, false
}

// divisible reports whether the group can be split now. All of these must hold:
//   - the group has more than one slot, and its term is at most maxSplitTerm;
//   - its voters are not changing: its Raft configuration is committed, and matches the placement;
//   - all its voters are reachable, because a split finishes only when every voter has the child's
//     state on disk.
func (v Input) divisible(g GroupLoad, current Placement) bool {
	answers := func(id string) bool {
		return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.ID == id && n.Ready })
	}
	return g.Slots > 1 && !g.Indivisible && g.Settled && len(g.Voters) > 0 &&
		slices.Equal(sorted(g.Voters), current.Of(g.ID, sorted(g.Voters))) &&
		!slices.ContainsFunc(g.Voters, func(id string) bool { return !answers(id) })
}

// separate returns the reason to split group 0 so that it no longer holds streams, or "" if g needs
// no such split. The split is made only if the placement has replica sets.
//
// The split moves all slots of group 0 to the child. Group 0, on which the whole cluster depends,
// then carries no stream load and holds only cluster metadata such as the member list.
func (p Placement) separate(g GroupLoad) string {
	if g.ID != 0 || p.Groups == nil {
		return ""
	}
	return "the member list gets a group of its own"
}

// tooLarge returns the reason to split a group for its size, or "" for none.
func (v Input) tooLarge(g GroupLoad) string {
	if g.KeepWhole {
		return ""
	}
	return Size{Streams: g.Streams, EntryBytes: g.EntryBytes, Bytes: g.Bytes}.excess()
}

// tooFew returns a function that decides whether to split a group because the cluster has too few
// groups for its nodes. That function returns the reason for the split, or "" for none.
//
// The desired number of groups is the number of nodes times v.PerNode (4 by default). Dividing all
// slots evenly among that many groups gives the ideal number of slots per group. A group is split
// if it exceeds the ideal by more than 10%, which typically happens after nodes were added. Groups
// have similar numbers of slots, so usually all of them are split, and the number of groups
// doubles.
func (v Input) tooFew(current Placement) func(GroupLoad) string {
	nodes, slots := 0, 0
	for _, n := range v.Nodes {
		if n.holdsGroups() {
			nodes++
		}
	}
	for _, g := range v.Groups {
		slots += g.Slots
	}
	// Allow 10% slack: after a split, parent and child may differ by one slot.
	most := 1.1 * float64(slots) / float64(cmp.Or(v.PerNode, perNode)*nodes)
	return func(g GroupLoad) string {
		if current.Groups == nil || float64(g.Slots) <= most {
			return ""
		}
		return fmt.Sprintf("%d nodes need more groups", nodes)
	}
}

// AfterSplit returns the input as it would be after the split. The child starts on the parent's
// nodes. It takes half of the parent's load, or all of it if s.All is set.
func (v Input) AfterSplit(s Split) Input {
	v.Groups = slices.Clone(v.Groups)
	parent := &v.Groups[s.Group]
	child := *parent
	child.ID = uint32(len(v.Groups))
	if !s.All {
		child.Slots, child.Bytes, child.Streams, child.Appends = parent.Slots/2, parent.Bytes/2, parent.Streams/2, parent.Appends/2
		child.EntryBytes = parent.EntryBytes / 2
	}
	parent.Slots -= child.Slots
	parent.Bytes -= child.Bytes
	parent.Streams -= child.Streams
	parent.EntryBytes -= child.EntryBytes
	parent.Appends -= child.Appends
	v.Groups = append(v.Groups, child)
	return v
}
