package place

import "slices"

// Slots say how the streams' slots are divided among the groups.
type Slots struct {
	Of   []int    // number of slots, by group; none: it has no streams
	Into []uint32 // likewise: the new group that is about to get slots of this one, 0 for none; it may not be there yet
}

func (s Slots) splitting() bool {
	return slices.ContainsFunc(s.Into, func(group uint32) bool { return group != 0 })
}

// groups returns how many groups there are: those that the cluster began with, and those that somebody knows.
func (s Slots) groups(first int, own []Replica, reports map[string]Report) int {
	n := max(first, len(s.Of))
	if s.splitting() {
		n--
	}
	for _, o := range own {
		n = max(n, int(o.Group)+1)
	}
	for _, r := range reports {
		for _, l := range r.Led {
			n = max(n, int(l.Group)+1)
		}
	}
	return n
}

func (s Slots) of(group uint32) (slots int, into uint32) {
	if int(group) < len(s.Of) {
		slots = s.Of[group]
	}
	if int(group) < len(s.Into) {
		into = s.Into[group]
	}
	return slots, into
}
