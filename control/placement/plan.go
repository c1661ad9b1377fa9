package placement

import (
	"slices"

	"ursula/control/membership"
)

// Plan returns the placement that the cluster is to reach next, and the changes with their reasons. If nothing is to
// change, it returns now. A list changes by one node at a time, and only when the group's voters are what it says, so
// at any time most nodes in a list know the group's leader.
func Plan(v View, now Placement) (next Placement, why []Change) {
	next = now
	if now.Groups != nil {
		next.Groups = v.list(now.Groups)
	} else if next.Groups = v.lists(); next.Groups == nil {
		return now, nil
	}
	p := newPlanner(v, next.Groups)
	for g := range p.groups {
		p.mend(g)
	}
	p.balance()
	if len(now.Groups) == len(next.Groups) && len(p.changes) == 0 {
		return now, nil
	}
	next.Version++
	next.Groups = slices.Clone(next.Groups)
	for _, c := range p.changes {
		next.Groups[c.Group] = p.list(int(c.Group))
	}
	return next, p.changes
}

// lists returns the first lists of a cluster that has none: the voters of each group. It returns nil if the
// cluster needs no lists, or if the voters of some group are not known.
func (v View) lists() (lists [][]string) {
	staying := 0
	for _, n := range v.Nodes {
		if n.State != membership.Leaving && (n.Ready || n.State != membership.Joining) { // a node that has not come yet may never do
			staying++
		}
	}
	if v.Replicas == 0 || !v.Shared || staying <= v.Replicas {
		return nil
	}
	if lists = v.list(nil); len(lists) < len(v.Groups) {
		return nil
	}
	return lists
}

// list appends the lists of groups that have none, such as one that came of a split: the voters. It ends before a group
// whose voters are not known.
func (v View) list(lists [][]string) [][]string {
	lists = slices.Clip(lists)
	for _, g := range v.Groups[min(len(lists), len(v.Groups)):] {
		voters := slices.DeleteFunc(sorted(g.Voters), func(id string) bool {
			return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.ID == id && n.State == membership.Joining })
		})
		if len(voters) == 0 || int(g.ID) != len(lists) {
			break
		}
		lists = append(lists, voters)
	}
	return lists
}
