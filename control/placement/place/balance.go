package place

import (
	"cmp"
	"slices"
)

// balance plans transfers from those who lead more than others. Not every member has every
// group, so this may take a chain: A gives a leadership to B, and B gives another one to C. As long as
// there is a chain from a member to one that leads two groups less, it makes the numbers more even.
// When there is none, no transfers could.
func (p *planner) balance() {
	b := newBalancer(p)
	for b.level() {
	}
}

// balancer knows members by their positions in able.
type balancer struct {
	*planner
	able   []string    // members that may lead
	groups [][][]Group // by leader, and by member that can lead instead
	moved  map[uint32]bool
}

func newBalancer(p *planner) *balancer {
	b := &balancer{planner: p, moved: map[uint32]bool{}}
	position := map[string]int{}
	for _, m := range p.Members {
		if m.mayLead() && !m.avoided() {
			position[m.ID] = len(b.able)
			b.able = append(b.able, m.ID)
		}
	}
	b.groups = make([][][]Group, len(b.able))
	for from := range b.groups {
		b.groups[from] = make([][]Group, len(b.able))
	}
	for _, g := range p.led() {
		from, counted := position[g.Leader]
		for _, id := range g.Voters {
			if to, able := position[id]; counted && able && p.canLead(g, p.member(id)) {
				b.groups[from][to] = append(b.groups[from][to], g)
			}
		}
	}
	return b
}

// level moves one leadership along a chain from the member that leads most of those that have one.
func (b *balancer) level() bool {
	from := make([]int, len(b.able))
	for i := range from {
		from[i] = i
	}
	slices.SortStableFunc(from, func(x, y int) int { return cmp.Compare(b.leading(y), b.leading(x)) })
	for _, first := range from {
		if chain := b.chain(first); chain != nil {
			for i, to := range chain[1:] {
				g := b.groups[chain[i]][to][0]
				b.moved[g.ID] = true
				b.transfer(g, b.able[to], "balance")
			}
			return true
		}
	}
	return false
}

func (b *balancer) leading(i int) int { return b.leads[b.able[i]] }

// chain returns the shortest way to a member that leads at least two groups less, and of those
// equally far to the one that leads least; nil if there is none.
func (b *balancer) chain(first int) []int {
	before := map[int]int{first: first}
	for layer := []int{first}; len(layer) > 0; {
		var next []int
		best := first
		for _, from := range layer {
			for to := range b.able {
				if _, seen := before[to]; seen || !b.any(from, to) {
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
			return way(before, best)
		}
		layer = next
	}
	return nil
}

func way(before map[int]int, to int) []int {
	way := []int{to}
	for before[to] != to {
		to = before[to]
		way = append(way, to)
	}
	slices.Reverse(way)
	return way
}

// any says that there is a group left to transfer between two members.
func (b *balancer) any(from, to int) bool {
	left := b.groups[from][to]
	for len(left) > 0 && b.moved[left[0].ID] {
		left = left[1:]
	}
	b.groups[from][to] = left
	return len(left) > 0
}
