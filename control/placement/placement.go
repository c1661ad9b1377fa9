package placement

import (
	"slices"

	"ursula/control/membership"
)

// Placement says which nodes are to have a replica of which group. It is a value: its lists must not be
// modified.
type Placement struct {
	Version uint64     // grows by one with each change; 0: there is no record yet
	Groups  [][]string // by group: ids of nodes, in the order of membership.CompareIDs; nil: every member has every group
}

// Of returns the nodes that are to have a replica of the group: all members if the placement has
// no lists. The caller must not change the result.
func (p Placement) Of(group uint32, members []string) []string {
	switch {
	case p.Groups == nil:
		return members
	case int(group) >= len(p.Groups):
		return nil
	}
	return p.Groups[group]
}

// Founded returns the placement that a cluster of these founders begins with.
func Founded(founders []membership.Founder, groups int) Placement {
	replicas, some := membership.Spread(founders)
	if !some {
		return Placement{}
	}
	var ids []string
	for _, f := range founders {
		ids = append(ids, f.ID)
	}
	return First(ids, groups, replicas)
}

// First returns the placement that a cluster begins with. It is the same on every founder, in whatever order they are
// given, and shares the groups evenly. If there are no more founders than replicas of a group, it
// is the zero placement, which needs no record.
func First(founders []string, groups, replicas int) Placement {
	if len(founders) <= replicas {
		return Placement{}
	}
	founders = slices.SortedFunc(slices.Values(founders), membership.CompareIDs)
	ring := slices.Concat(founders, founders)
	p := Placement{Version: 1, Groups: make([][]string, groups)}
	for g := range p.Groups {
		first := g % len(founders)
		p.Groups[g] = sorted(ring[first : first+copies(uint32(g), replicas, len(founders))])
	}
	return p
}

// copies returns how many of the nodes are to have a group. The cluster cannot do without group 0, which therefore
// tolerates two failures if there are five nodes.
func copies(group uint32, replicas, nodes int) int {
	if group == 0 && nodes >= 5 {
		replicas = max(replicas, 5)
	}
	return min(replicas, nodes)
}

func sorted(ids []string) []string {
	return slices.SortedFunc(slices.Values(ids), membership.CompareIDs)
}
