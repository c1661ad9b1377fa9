package placement

import (
	"cmp"
	"slices"
)

// evacuate plans leadership transfers away from leaders with a handicap, and from those outside the
// group's target replica set, once all members of that set are voters. A leader stays if no voter
// would do better, or for its long work.
func (p *movePlanner) evacuate() {
	for _, g := range p.led() {
		from := p.member(g.Leader)
		worst := from.handicap() &^ recovering
		if !p.wants(g, from) && !p.lacksVoter(g) && !g.splitting() {
			worst |= barred
		}
		if worst == 0 || g.Deferral == DeferSlow && worst < storeFailing {
			continue
		}
		to, best := "", worst
		for _, m := range p.Members {
			h := m.handicap()
			// A store usually fails for all members, so the absence of a failure proves nothing.
			if worst&storeFailing != 0 && m.Health.Store != StoreVerified {
				h |= storeFailing
			}
			if worst >= nearlyFull && h&unreliable != 0 {
				h |= doubtful
			}
			if p.canLead(g, m) && (h < best || h == best && to != "" && p.leads[m.ID] < p.leads[to]) {
				to, best = m.ID, h
			}
		}
		if to != "" {
			p.transfer(g, to, reason(from, worst))
		}
	}
}

// splitting reports whether some voter may not have applied the group's split yet. Optional
// transfers wait for that: a replica that has to count its streams first looks caught up, but could
// not serve.
func (g Group) splitting() bool { return g.Into != 0 }

func reason(m Member, h handicap) string {
	switch {
	case m.Health.Unfit != "":
		return m.ID + " is unfit: " + m.Health.Unfit
	case m.mustNotLead():
		return m.ID + " is " + string(m.State)
	case h&barred != 0:
		return m.ID + " gives the group up"
	case h&storeFailing != 0:
		return "the object store of " + m.ID + " fails"
	case h&slow != 0:
		return m.ID + " is slow"
	}
	return m.ID + " is on probation"
}

// canLead reports whether the member can take over the group's leadership now and keep it.
func (p *movePlanner) canLead(g Group, m Member) bool {
	return m.ID != g.Leader && m.ableToLead() && g.votes(m.ID) && p.wants(g, m) && g.caughtUp(m.ID)
}

// transfer plans a leadership transfer. If the leader has reached its limit of concurrent
// transfers, the transfer is postponed to a later plan.
//
// Even a postponed transfer is counted in p.leads, the number of groups that each member will lead.
// The leaders of the remaining groups are chosen from these counts, and that choice should not
// depend on the limit.
func (p *movePlanner) transfer(g Group, to, why string) {
	p.leads[g.Leader]--
	p.leads[to]++
	if p.transfers[g.Leader] < p.limits.Transfers {
		p.plan(g, Transfer, to, why)
	}
	p.transfers[g.Leader]++
}

// balance plans leadership transfers so that all members lead about the same number of groups.
//
// A member can lead only groups of which it has a replica, so a direct transfer to the least busy
// member may be impossible. balance therefore uses chains: A transfers one group to B, and B
// another to C. A chain helps if its last member leads at least two groups fewer than its first.
// When no such chain is left, the result is optimal.
func (p *movePlanner) balance() {
	b := newBalancer(p)
	for b.step() {
	}
}

// leaderBalancer evens out leaderships. It refers to members by their index in the eligible slice.
type leaderBalancer struct {
	*movePlanner
	eligible []string // members that may lead
	// groups[i][j] lists the groups that member i leads and member j could lead.
	groups [][][]*Group
	moved  map[uint32]bool
}

func newBalancer(p *movePlanner) *leaderBalancer {
	b := &leaderBalancer{movePlanner: p, moved: map[uint32]bool{}}
	position := map[string]int{}
	for _, m := range p.Members {
		if m.mayLead() && m.handicap() == 0 {
			position[m.ID] = len(b.eligible)
			b.eligible = append(b.eligible, m.ID)
		}
	}
	b.groups = make([][][]*Group, len(b.eligible))
	for from := range b.groups {
		b.groups[from] = make([][]*Group, len(b.eligible))
	}
	led := p.led()
	for i, g := range led {
		if g.Deferral != DeferNone || g.splitting() {
			continue
		}
		from, counted := position[g.Leader]
		for _, id := range g.Voters {
			if to, able := position[id]; counted && able && p.canLead(g, p.member(id)) {
				b.groups[from][to] = append(b.groups[from][to], &led[i])
			}
		}
	}
	return b
}

// step plans one chain of transfers that evens out the leaderships. It tries the members that lead
// the most groups first. It returns false if no chain helps.
func (b *leaderBalancer) step() bool {
	from := make([]int, len(b.eligible))
	for i := range from {
		from[i] = i
	}
	slices.SortStableFunc(from, func(x, y int) int { return cmp.Compare(b.leading(y), b.leading(x)) })
	for _, first := range from {
		if chain := b.chain(first); chain != nil {
			for i, to := range chain[1:] {
				g := b.groups[chain[i]][to][0]
				b.moved[g.ID] = true
				b.transfer(*g, b.eligible[to], "balance")
			}
			return true
		}
	}
	return false
}

func (b *leaderBalancer) leading(i int) int { return b.leads[b.eligible[i]] }

// chain searches for a sequence of leadership transfers after which the given member leads one
// group fewer. The result is a list of members that starts with the given one. Each member in it
// transfers one group to the next, so only the last one gains a group. The last member must
// currently lead at least two groups fewer than the first. The result is nil if there is no such
// list.
//
// The search is breadth-first, so the list is as short as possible. Among equally short lists it
// picks the one whose last member leads the fewest groups.
func (b *leaderBalancer) chain(first int) []int {
	before := map[int]int{first: first}
	for layer := []int{first}; len(layer) > 0; {
		var next []int
		best := first
		for _, from := range layer {
			for to := range b.eligible {
				if _, seen := before[to]; seen || !b.hasGroup(from, to) {
					continue
				}
				before[to] = from
				next = append(next, to)
				if b.leading(to) < b.leading(best) {
					best = to
				}
			}
		}
		if b.leading(best) <= b.leading(first)-2 {
			return chain(before, best)
		}
		layer = next
	}
	return nil
}

func chain(before map[int]int, to int) []int {
	way := []int{to}
	for before[to] != to {
		to = before[to]
		way = append(way, to)
	}
	slices.Reverse(way)
	return way
}

// hasGroup reports whether one member (from) leads a group that another member (to) could lead
// instead. Groups that already have a planned transfer do not count.
func (b *leaderBalancer) hasGroup(from, to int) bool {
	left := b.groups[from][to]
	for len(left) > 0 && b.moved[left[0].ID] {
		left = left[1:]
	}
	b.groups[from][to] = left
	return len(left) > 0
}
