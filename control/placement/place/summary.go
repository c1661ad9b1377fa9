package place

import (
	"slices"

	"ursula/control/membership"
)

// wanted returns the members that are to have a group in the end.
func (s Status) wanted(g GroupStatus) (ids []string) {
	if g.Nodes != nil {
		return g.Nodes
	}
	for _, m := range s.Members {
		if m.State != membership.Leaving {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Moving reports that the replicas of a group are changed, or are about to be.
func (s Status) Moving(g GroupStatus) bool {
	voters := slices.SortedFunc(slices.Values(g.Voters), membership.CompareIDs)
	return !g.Settled || len(g.Learners) > 0 || !slices.Equal(voters, s.wanted(g))
}

// Splitting counts the groups that are about to give slots to a new one.
func (s Status) Splitting() (n int) {
	for _, g := range s.Groups {
		if g.Into != 0 {
			n++
		}
	}
	return n
}

// Weakened counts the groups of which fewer replicas answer and vote than there are to be.
func (s Status) Weakened() (n int) {
	answers := make(map[string]bool, len(s.Members))
	for _, m := range s.Members {
		answers[m.ID] = m.Reachable
	}
	for _, g := range s.Groups {
		strong := 0
		for _, id := range g.Voters {
			if answers[id] {
				strong++
			}
		}
		if strong < len(s.wanted(g)) {
			n++
		}
	}
	return n
}
