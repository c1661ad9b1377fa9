package place

import (
	"fmt"
	"slices"

	"ursula/control/membership"
)

// changeMembers brings the voters of each group nearer to the placement.
func (p *planner) changeMembers() {
	for _, g := range p.led() {
		if p.changes[g.Leader] >= p.limits.Changes || !p.survives(g.Voters) || !p.placed(g) {
			continue
		}
		before := len(p.moves)
		p.changeGroup(g)
		p.changes[g.Leader] += len(p.moves) - before
	}
}

// placed says that it is known which nodes are to have the group.
func (p *planner) placed(g Group) bool {
	return p.Placement.Groups == nil || int(g.ID) < len(p.Placement.Groups)
}

// changeGroup plans the first change that the group may have now. The order is
// such that a group never tolerates fewer failures on its way than it did before:
// a voter that does not answer adds nothing but to the majority, so it goes at
// once; one that still answers goes last, after those that come.
func (p *planner) changeGroup(g Group) {
	for _, step := range []func(Group) bool{p.dropDead, p.promote, p.add, p.dropLiving} {
		if step(g) {
			return
		}
	}
}

// dropDead removes a member that is to go and has no say: it does not answer, or
// does not vote.
func (p *planner) dropDead(g Group) bool {
	for _, id := range slices.Concat(g.Voters, g.Learners) {
		m := p.member(id)
		if p.wants(g, m) || id == g.Leader || m.Reachable && g.votes(id) || !p.survives(without(g.Voters, id)) {
			continue
		}
		p.plan(g, Remove, id, goes(m))
		return true
	}
	return false
}

func goes(m Member) string {
	if m.State == membership.Leaving {
		return "it leaves"
	}
	return "it gives the group up"
}

func (p *planner) promote(g Group) bool {
	for _, id := range g.Learners {
		m := p.member(id)
		if p.wants(g, m) && m.Reachable && g.caughtUp(id, p.limits.Lag) && m.Cold.Whole() &&
			!p.settling(g, m) && p.survives(append(slices.Clone(g.Voters), id)) {
			p.plan(g, Promote, id, "it has caught up")
			p.learners[g.Leader]--
			return true
		}
	}
	return false
}

// settling says that a group has a voter that is still joining, and that comes before
// next, who shall be one too. Until it is active, cold objects are put without
// counting it; a second one could then make a majority with it that lacks the newest
// of them. They come in the order of their ids, so that no two wait for each other.
func (p *planner) settling(g Group, next Member) bool {
	return slices.ContainsFunc(p.Members, func(m Member) bool {
		return m.State == membership.Joining && m.Reachable && m.ID < next.ID && g.votes(m.ID)
	})
}

// add lets a member have the log, when it has opened a replica to take it.
func (p *planner) add(g Group) bool {
	for _, id := range p.wanted(g) {
		m := p.member(id)
		if g.votes(id) || g.learns(id) || !m.Reachable || !slices.Contains(g.Open, id) || p.learners[g.Leader] >= p.limits.Learners {
			continue
		}
		p.plan(g, AddLearner, id, fmt.Sprintf("it is %s", m.State))
		p.learners[g.Leader]++
		return true
	}
	return false
}

// awaited says that a member that is to vote does not yet.
func (p *planner) awaited(g Group) bool {
	return slices.ContainsFunc(p.wanted(g), func(id string) bool { return !g.votes(id) })
}

// dropLiving removes a voter that is to go, once those that are to vote do, and those
// who stay have what it may be needed for. While the group splits, the voter needs it until the
// new group's first state is on its disk.
func (p *planner) dropLiving(g Group) bool {
	if p.awaited(g) || g.Into != 0 {
		return false
	}
	for _, id := range g.Voters {
		rest := without(g.Voters, id)
		if m := p.member(id); !p.wants(g, m) && id != g.Leader && p.survives(rest) && p.backed(rest) {
			p.plan(g, Remove, id, goes(m))
			return true
		}
	}
	return false
}

// survives says that a majority of these voters answers.
func (p *planner) survives(voters []string) bool {
	answer := 0
	for _, id := range voters {
		if p.member(id).Reachable {
			answer++
		}
	}
	return answer >= majority(len(voters))
}

func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(o string) bool { return o == id })
}
