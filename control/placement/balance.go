package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// tolerance is how far a node's load may deviate from its target, as a fraction of the target.
const tolerance = 0.1

// balancer moves replicas between nodes until every node is near its target for each kind of load,
// or no move helps.
type balancer struct {
	*planner
	thresholds
	movable [][]int            // indexes of the groups that may move, by node
	stuck   map[imbalance]bool // imbalances that no move or swap reduces
}

// thresholds decide when moving a replica is worthwhile.
//
// They have hysteresis: the first move of a plan must pass higher thresholds than the plan's
// further moves. So once balancing starts, it reduces the imbalance to well below the level that
// started it, and the next small change in load does not start it again.
type thresholds struct {
	deviation float64 // a node is imbalanced if it is off its target by more than this fraction
	// minGain is a threshold: a move must reduce the squared deviations by more than this, per unit
	// of moved load.
	minGain float64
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

// maxMoving limits how many groups are moved for balance at a time. The balancer plans no move
// while this many groups have voters that do not yet match their replica sets. Groups that
// planner.repair has changed count towards the limit, but the limit never delays a repair.
const maxMoving = 256

// movable reports whether the balancer may move a replica of the group. All nodes in the group's
// replica set must be reachable, and must already be voters.
func (p *planner) movable(g int) bool {
	return p.canExchange(g, noIndex) && !slices.ContainsFunc(p.groups[g].nodes, func(n int) bool { return !p.nodes[n].Ready })
}

// imbalance identifies a node and a kind of load for which the node is off its target.
type imbalance struct {
	node, kind int
	excess     bool // the node is above its target, not below
}

// step plans one move or swap that reduces the largest imbalance that can be reduced. It returns
// false if there is none.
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

// partners returns the nodes with which the imbalanced node could exchange replicas, most promising
// first. For an overloaded node, the least loaded partners come first. For an underloaded node, the
// most loaded come first.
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

// shiftLoad plans to move one replica from one node to another. If the nodes have few replicas,
// even one move can overshoot their targets. shiftLoad then tries a swap, in which another group's
// replica moves the opposite way. It returns false if neither a move nor a swap improves the
// balance.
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

// best chooses which group's replica to move from one node to another. In a swap, reverseLoad is
// the load of the replica that moves in the opposite direction. Otherwise it is zero.
//
// The gain of a move is how much it improves the two nodes' balance (see moveCost), divided by the
// size of the moved load. A move helps if its gain exceeds minGain and both nodes' loads stay
// acceptable (see load.fits). Among the moves that help, best picks the one with the highest gain.
//
// If no move helps, best returns false, but still returns the group with the highest gain (noIndex
// if no group can move). The caller can try that group in a swap.
func (b *balancer) best(from, to int, reverseLoad amounts) (best int, helps bool) {
	move := newMoveCost(&b.loads[from], &b.loads[to])
	returned := move.size(&reverseLoad)
	best = noIndex
	least := math.Inf(1)
	for _, g := range b.movable[from] {
		group := &b.groups[g]
		if group.changed || slices.Contains(group.nodes, to) || b.crowding(g, from, to) > 0 {
			continue
		}
		net := group.weight
		for kind := range net {
			net[kind] -= reverseLoad[kind]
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

// amounts holds one value for each kind of load.
type amounts [4]float64

// kinds names the elements of amounts: replicas, bytes, streams, and appends per second.
var kinds = [...]string{"groups", "bytes", "streams", "appends"}

// minShares returns a floor for each kind of load: 1 replica, 1 GiB, 2,500 streams and 100 appends
// per second. A node's deviation is (actual - target) / max(target, floor).
//
// The floor keeps small loads from causing moves. With fewer than 2,500 streams per node, for
// example, chance alone makes the nodes differ by more than 10% (the tolerance).
func minShares() amounts { return amounts{1, 1 << 30, 2500, 100} }

// load holds the load that a node actually has, and the load that it would have in a balanced
// cluster (its target).
type load struct{ actual, target amounts }

// deviation returns how far the load is above its target, as a fraction of the target. It is
// negative below the target.
func (l *load) deviation(kind int) float64 { return (l.actual[kind] - l.target[kind]) / l.unit(kind) }

func (l *load) unit(kind int) float64 { return max(l.target[kind], minShares()[kind]) }

func (l *load) add(delta amounts, sign float64) {
	for kind := range delta {
		l.actual[kind] += sign * delta[kind]
	}
}

// cost returns how much the sum of a node's squared deviations changes if delta is added to its
// load (sign 1) or removed from it (sign -1). The sum has one term for each kind of load (see
// load.deviation). A negative cost is an improvement.
func (l *load) cost(delta amounts, sign float64) (cost float64) {
	for kind := range delta {
		by := sign * delta[kind] / l.unit(kind)
		cost += by * (2*l.deviation(kind) + by)
	}
	return cost
}

// moveCost holds the coefficients that say how moving load from one given node to another affects
// their balance. For each kind of load, moving an amount x changes the sum of the two nodes'
// squared deviations by linear*x + square*x*x. The coefficients depend only on the two nodes, so
// they are computed once and reused for every group that could move.
type moveCost struct {
	linear, square amounts // coefficients of the moved amount and of its square
	parts          amounts // converts an amount to a fraction of the receiver's target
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

// cost returns how much the sum of the two nodes' squared deviations from their targets changes if
// the given load moves between them. A negative cost is an improvement.
func (w *moveCost) cost(of *amounts) (cost float64) {
	for kind, amount := range of {
		cost += amount * (w.linear[kind] + amount*w.square[kind])
	}
	return cost
}

// size expresses a load that is to be moved as one number, so that groups with different kinds of
// load can be compared. It divides each kind of load by the receiving node's target for that kind,
// and returns the Euclidean norm of these fractions.
func (w *moveCost) size(of *amounts) (size float64) {
	for kind, amount := range of {
		part := amount * w.parts[kind]
		size += part * part
	}
	return math.Sqrt(size)
}

// fits reports whether a node's load stays acceptable if delta is added to it (sign 1) or removed
// from it (sign -1). Each kind of load (replicas, bytes, streams, appends) is checked separately,
// and must meet one of these conditions afterwards:
//   - it is within the tolerance of the node's target;
//   - it is no further from the target than before;
//   - it is the replica count (kind 0), and differs from the target by less than 1. The target may
//     be a fraction, which a whole number of replicas cannot match.
func (l *load) fits(delta amounts, sign float64) bool {
	for kind := range delta {
		off := math.Abs(l.deviation(kind) + sign*delta[kind]/l.unit(kind))
		if off > tolerance && off > math.Abs(l.deviation(kind)) && (kind > 0 || off*l.unit(kind) >= 1) {
			return false
		}
	}
	return true
}

// nodeLoads returns the actual and target load of every node.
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

// shares returns, for each node, the fraction of all groups of which it should hold a replica. For
// example, with 3 replicas per group on 6 nodes, that is 0.5. zones[i] is the zone number of node
// i. (The name is unrelated to slot.Share.)
//
// A group's replicas are spread evenly over the zones first, and only then over the nodes. So if
// the zones differ much in size, the nodes in small zones get larger fractions.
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

// replicasPerZone returns how many replicas of a group each zone holds, on average over all groups.
// The sizes argument is the number of nodes in each zone.
//
// Each group's replicas are spread evenly over the zones, but no zone gets more replicas than it
// has nodes. If the replicas do not divide evenly, some zones get one extra. Which zones those are
// varies from group to group, and larger zones are chosen more often. For example, 3 replicas over
// two zones of three nodes each give 1.5 for each zone.
func replicasPerZone(sizes []int, replicas int) []float64 {
	base := 0
	for sum(sizes, func(size int) float64 { return float64(min(size, base+1)) }) <= float64(replicas) && base < replicas {
		base++
	}
	// Every zone gets base replicas, or one more, but at most one per node. Within these bounds,
	// part gives a zone share replicas for each of its nodes. Bisection finds the share at which
	// the zones' parts add up to replicas.
	share := 0.0
	part := func(size int) float64 {
		return min(max(share*float64(size), float64(min(size, base))), float64(min(size, base+1)))
	}
	for step := 0.5; step > 1e-12; step /= 2 {
		share += step
		if sum(sizes, part) > float64(replicas) {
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
