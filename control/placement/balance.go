package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// tolerance is how far a node may be from its share of a load, as a part of the share.
const tolerance = 0.1

// balancer exchanges nodes of groups until each node has its share of each load, or no exchange helps.
type balancer struct {
	*planner
	thresholds
	movable [][]int            // groups, by node
	stuck   map[imbalance]bool // shares that no exchange helps
}

// thresholds says which shares are wrong, and which exchanges are worth it. The first exchange needs a clear reason. After
// it, the others make all shares better than necessary, so that the next small change of a load moves nothing.
type thresholds struct {
	deviation float64 // part of a share that is too much or too little
	minGain   float64 // by how much the squares of what is off get smaller, for the size of what is moved
}

func (p *planner) balance() {
	if p.reported < len(p.groups) {
		return
	}
	b := balancer{planner: p, thresholds: thresholds{tolerance, 0.1}, movable: make([][]int, len(p.nodes)), stuck: map[imbalance]bool{}}
	moving := 0
	for g := range p.groups {
		if !p.canExchange(g, noIndex) {
			moving++
		}
		if p.movable(g) {
			for _, n := range p.groups[g].nodes {
				b.movable[n] = append(b.movable[n], g)
			}
		}
	}
	for ; moving < maxMoving && b.step(); moving++ {
		b.thresholds = thresholds{0.07, 0.04}
	}
}

// maxMoving limits how many groups are on their way when another one is to move for balance.
const maxMoving = 256

// movable reports whether all nodes of the group vote and answer. Other groups do not move for balance.
func (p *planner) movable(g int) bool {
	return p.canExchange(g, noIndex) && !slices.ContainsFunc(p.groups[g].nodes, func(n int) bool { return !p.nodes[n].Ready })
}

// imbalance is a share that a node has too much or too little of.
type imbalance struct {
	node, kind int
	excess     bool // than its share
}

// step does one exchange for the share that is farthest off, of those that can be helped. It returns false if there is none.
func (b *balancer) step() bool {
	for w, found := b.worst(); found; w, found = b.worst() {
		part := 100 * (1 + b.loads[w.node].deviation(w.kind))
		why := fmt.Sprintf("node %s has %.0f %% of its share of %s", b.nodes[w.node].ID, part, kinds[w.kind])
		for _, other := range b.partners(w) {
			from, to := w.node, other
			if !w.excess {
				from, to = other, w.node
			}
			if b.shiftLoad(from, to, why) {
				return true
			}
		}
		b.stuck[w] = true
	}
	return false
}

func (b *balancer) worst() (worst imbalance, found bool) {
	most := b.deviation
	for n, node := range b.nodes {
		for kind := range kinds {
			off := b.loads[n].deviation(kind)
			w := imbalance{n, kind, off > 0}
			if math.Abs(off) > most && !b.stuck[w] && node.holdsGroups() && node.Ready && (w.excess || node.acceptsGroups()) {
				worst, found, most = w, true, math.Abs(off)
			}
		}
	}
	return worst, found
}

// partners returns the nodes that can take what a node has too much of, beginning with the one that has least; or those
// that can give what it lacks, beginning with the one that has most.
func (b *balancer) partners(w imbalance) (others []int) {
	for n, node := range b.nodes {
		if n != w.node && node.holdsGroups() && node.Ready && (!w.excess || node.acceptsGroups()) {
			others = append(others, n)
		}
	}
	slices.SortStableFunc(others, func(m, n int) int {
		if !w.excess {
			m, n = n, m
		}
		return cmp.Compare(b.loads[m].deviation(w.kind), b.loads[n].deviation(w.kind))
	})
	return others
}

// shiftLoad moves a group from one node to another. If nodes have few groups, one alone can be too much; then another group
// goes back. It returns false if neither helps.
func (b *balancer) shiftLoad(from, to int, why string) bool {
	g, helps := b.best(from, to, amounts{})
	if helps {
		b.do(b.exchange(g, from, to), why)
		return true
	}
	if g == noIndex || !b.nodes[from].acceptsGroups() {
		return false
	}
	back, helps := b.best(to, from, b.groups[g].weight)
	if helps {
		b.do(b.exchange(g, from, to), why)
		b.do(b.exchange(back, to, from), why)
	}
	return helps
}

// best returns the group to move from one node to another while some load goes back: the one that reduces the squares of
// all deviations most, compared with the size of what moves. It helps if this is worth it and makes no other share wrong.
func (b *balancer) best(from, to int, back amounts) (best int, helps bool) {
	move := newMoveCost(&b.loads[from], &b.loads[to])
	returned := move.size(&back)
	best = noIndex
	least := math.Inf(1)
	for _, g := range b.movable[from] {
		group := &b.groups[g]
		if group.changed || slices.Contains(group.nodes, to) || b.crowding(g, from, to) > 0 {
			continue
		}
		net := group.weight
		for kind := range net {
			net[kind] -= back[kind]
		}
		cost := move.cost(&net) / (move.size(&group.weight) + returned)
		if helps && cost >= least {
			continue
		}
		fits := cost < -b.minGain && b.loads[from].fits(net, -1) && b.loads[to].fits(net, 1)
		if fits || !helps && cost < least {
			best, helps, least = g, fits, cost
		}
	}
	return best, helps
}

// amounts are how much there is of each kind of load.
type amounts [4]float64

// kinds names them: replicas, bytes, streams, and appends a second.
var kinds = [...]string{"groups", "bytes", "streams", "appends"}

// minShares returns the smallest shares of which a tenth matters. Below 2,500 streams, chance alone makes more.
func minShares() amounts { return amounts{1, 1 << 30, 2500, 100} }

// load is what a node has, and its share.
type load struct{ actual, target amounts }

// deviation returns by which part of its share a node has more than that.
func (l *load) deviation(kind int) float64 { return (l.actual[kind] - l.target[kind]) / l.unit(kind) }

func (l *load) unit(kind int) float64 { return max(l.target[kind], minShares()[kind]) }

func (l *load) add(more amounts, sign float64) {
	for kind := range more {
		l.actual[kind] += sign * more[kind]
	}
}

// cost returns by how much the sum of the squares of off grows with more load, or with less if sign is -1.
func (l *load) cost(more amounts, sign float64) (cost float64) {
	for kind := range more {
		by := sign * more[kind] / l.unit(kind)
		cost += by * (2*l.deviation(kind) + by)
	}
	return cost
}

// moveCost has what is the same for all groups that may go from one node to another.
type moveCost struct {
	linear, square amounts // factors of the amount and its square in the cost
	parts          amounts // of a share, for each unit
}

func newMoveCost(from, to *load) (w moveCost) {
	for kind := range w.linear {
		out, in := 1/from.unit(kind), 1/to.unit(kind)
		w.linear[kind] = 2 * (to.deviation(kind)*in - from.deviation(kind)*out)
		w.square[kind] = out*out + in*in
		w.parts[kind] = in
	}
	return w
}

// cost is the sum of both nodes' costs.
func (w *moveCost) cost(of *amounts) (cost float64) {
	for kind, amount := range of {
		cost += amount * (w.linear[kind] + amount*w.square[kind])
	}
	return cost
}

// size is how large a load is beside the share of a node.
func (w *moveCost) size(of *amounts) (size float64) {
	for kind, amount := range of {
		part := amount * w.parts[kind]
		size += part * part
	}
	return math.Sqrt(size)
}

// fits reports whether all shares stay right within a tenth with more load, or with less, or at least do not get worse.
// One group too many or too few is always allowed.
func (l *load) fits(more amounts, sign float64) bool {
	for kind := range more {
		off := math.Abs(l.deviation(kind) + sign*more[kind]/l.unit(kind))
		if off > tolerance && off > math.Abs(l.deviation(kind)) && (kind > 0 || off*l.unit(kind) >= 1) {
			return false
		}
	}
	return true
}

// nodeLoads returns the loads of all nodes.
func (p *planner) nodeLoads() []load {
	loads := make([]load, len(p.nodes))
	var total amounts
	for g, group := range p.groups {
		for _, n := range group.nodes {
			loads[n].add(group.weight, 1)
		}
		for kind, weight := range group.weight {
			total[kind] += weight * float64(replicaCount(uint32(g), p.replicas, p.staying)) / float64(p.replicas)
		}
	}
	var counting, zones []int
	for n, node := range p.nodes {
		if node.holdsGroups() {
			counting, zones = append(counting, n), append(zones, p.zones[n])
		}
	}
	for i, share := range shares(zones, p.replicas) {
		for kind := range total {
			loads[counting[i]].target[kind] = share * total[kind]
		}
	}
	return loads
}

// shares returns which part of all groups each node is to have, given the zones of the nodes. The shares add up to the
// number of replicas. They are equal unless zones of unequal size make that impossible: the
// replicas of a group are spread over the zones as evenly as can be, and only then over the nodes.
func shares(zones []int, replicas int) []float64 {
	var sizes []int
	for _, zone := range zones {
		for zone >= len(sizes) {
			sizes = append(sizes, 0)
		}
		sizes[zone]++
	}
	ofZones := replicasPerZone(sizes, min(replicas, len(zones)))
	result := make([]float64, len(zones))
	for i, zone := range zones {
		result[i] = ofZones[zone] / float64(sizes[zone])
	}
	return result
}

// replicasPerZone returns how many replicas of a group each zone has on average. The numbers of a single group differ by one at
// most, except for zones with too few nodes. The larger a zone is, the more often it has the larger number.
func replicasPerZone(sizes []int, replicas int) []float64 {
	base := 0
	for sum(sizes, func(size int) float64 { return float64(min(size, base+1)) }) <= float64(replicas) && base < replicas {
		base++
	}
	share := 0.0 // of a node, alike in all zones that can keep to it
	part := func(size int) float64 {
		return min(max(share*float64(size), float64(min(size, base))), float64(min(size, base+1)))
	}
	for step := 0.5; step > 1e-12; step /= 2 {
		if share += step; sum(sizes, part) > float64(replicas) {
			share -= step
		}
	}
	parts := make([]float64, len(sizes))
	for i, size := range sizes {
		parts[i] = part(size)
	}
	return parts
}

func sum(sizes []int, of func(size int) float64) (sum float64) {
	for _, size := range sizes {
		sum += of(size)
	}
	return sum
}
