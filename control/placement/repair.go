package placement

import (
	"fmt"
	"slices"

	"ursula/control/membership"
)

// repair plans at most one change of a group's replica set. In order of urgency, the change can:
//   - replace or remove a node that should hold no replicas, such as one that is leaving or has
//     long been unreachable;
//   - correct the number of replicas;
//   - spread the replicas over more zones.
func (p *planner) repair(g int) {
	var kept, lost []int
	for _, n := range p.groups[g].nodes {
		if p.nodes[n].holdsGroups() {
			kept = append(kept, n)
		} else {
			lost = append(lost, n)
		}
	}
	want := replicaCount(uint32(g), p.replicas, p.staying)
	none, others := []int{noIndex}, p.candidates(g)
	switch {
	case len(lost) > 0 && len(kept) >= want:
		p.choose(g, lost, none, 1, p.lostReason)
	case len(lost) > 0 && len(others) == 0 && len(kept) >= p.replicas:
		// Only group 0 wants more than p.replicas (see replicaCount). No replacement is available,
		// so it lets a leaving node go, and does without that extra replica for now.
		p.choose(g, p.leaving(lost), none, 1, p.lostReason)
	case len(lost) > 0:
		p.choose(g, lost, others, len(kept)+1, p.lostReason)
	case len(kept) < want:
		p.choose(g, none, others, len(kept)+1, func(exchange) string {
			return fmt.Sprintf("it is on %d of %d nodes", len(kept), want)
		})
	case !p.movable(g):
		return
	case len(kept) > want:
		p.choose(g, kept, none, len(kept)+1, func(exchange) string { return fmt.Sprintf("%d nodes are enough", want) })
	case p.crowded(kept):
		p.choose(g, kept, others, 0, func(x exchange) string { return "zone " + p.nodes[x.out].Zone + " has another replica" })
	}
}

// crowded reports whether two of the nodes are in one zone.
func (p *planner) crowded(nodes []int) bool {
	for i, n := range nodes {
		if slices.ContainsFunc(nodes[:i], func(other int) bool { return p.zones[other] == p.zones[n] }) {
			return true
		}
	}
	return false
}

// candidates returns the nodes that can be added to the group's replica set.
func (p *planner) candidates(g int) (candidates []int) {
	for n, node := range p.nodes {
		if node.acceptsGroups() && !slices.Contains(p.groups[g].nodes, n) {
			candidates = append(candidates, n)
		}
	}
	return candidates
}

// leaving returns the subset of nodes that are leaving the cluster.
func (p *planner) leaving(nodes []int) []int {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return p.nodes[n].State != membership.Leaving })
}

// choose plans the best change of a group's replica set. It tries every way to remove one node of
// the first list (out) and add one node of the second list (in). To remove no node or add none,
// pass a list that holds only noIndex.
//
// crowdingLimit keeps the replicas spread over zones. The crowding of a change is how many more
// pairs of replicas share a zone after it than before. A change is allowed only if its crowding is
// below crowdingLimit. So a limit of 1 forbids making the spread worse, and a limit of 0 requires
// improving it.
func (p *planner) choose(g int, out, in []int, crowdingLimit int, why func(exchange) string) {
	best := exchange{crowding: crowdingLimit}
	for _, o := range out {
		if !p.canExchange(g, o) {
			continue
		}
		for _, i := range in {
			if x := p.exchange(g, o, i); x.crowding < crowdingLimit && (best.crowding == crowdingLimit || x.better(best)) {
				best = x
			}
		}
	}
	if best.crowding < crowdingLimit {
		p.do(best, why(best))
	}
}

func (p *planner) lostReason(x exchange) string {
	n := p.nodes[x.out]
	if n.State == membership.Leaving {
		return "node " + n.ID + " leaves"
	}
	return "node " + n.ID + " is gone"
}
