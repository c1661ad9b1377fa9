package server

import (
	"slices"

	"ursula/control/membership"
)

// Unready says why the edge cannot serve clients, or returns "". groups is the cluster's number of
// groups.
//
// An edge that reaches no majority of any group is cut off, perhaps together with some nodes, or
// else no group has a quorum. A majority of the members suffices too, because a group's voters
// differ from its intended replicas while it moves.
func (e *Edge) Unready(groups int) string {
	if e.Reachable() == "" {
		return "no node of the cluster can be reached"
	}
	if e.reachesMajority(e.View.IDs()) {
		return ""
	}
	for group := range uint32(groups) {
		if e.reachesMajority(e.View.Replicas(group)) {
			return ""
		}
	}
	return "only a minority of the cluster's nodes can be reached"
}

// reachesMajority reports whether most of the given members are connected. Joining ones do not
// count: they may not run yet.
func (e *Edge) reachesMajority(ids []string) bool {
	margin := 0
	for _, m := range e.View.List().Members {
		switch {
		case m.State == membership.Joining || !slices.Contains(ids, m.ID):
		case e.Links.Callable(m.ID):
			margin++
		default:
			margin--
		}
	}
	return margin > 0
}
