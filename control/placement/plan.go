package placement

import (
	"fmt"
	"slices"

	"ursula/control/membership"
)

// Plan returns the next placement, and its changes with their reasons. If nothing needs to change,
// it returns the current placement.
//
// Plan changes a replica set by one node at a time. It normally waits until the group's voters
// match the set before it changes the set again (see canExchange). So at any time, most nodes in a
// replica set are voters of the group and know its leader. Servers without a replica of the group
// can therefore find the leader by asking the nodes in the set.
func Plan(v Input, current Placement) (next Placement, why []Change) {
	next = current
	if current.Groups != nil {
		next.Groups = v.appendSets(current.Groups)
	} else {
		next.Groups = v.initialSets()
		if next.Groups == nil {
			return current, nil
		}
	}
	p := newPlanner(v, next.Groups)
	for g := range p.groups {
		p.repair(g)
	}
	p.balance()
	if len(current.Groups) == len(next.Groups) && len(p.changes) == 0 {
		return current, nil
	}
	next.Version++
	next.Groups = slices.Clone(next.Groups)
	for _, c := range p.changes {
		next.Groups[c.Group] = p.nodeIDs(int(c.Group))
	}
	return next, p.changes
}

// Extend adds a replica set for each group that has none yet, such as the child of a split. The set
// consists of the group's current voters. If the placement has no replica sets at all (every member
// has every group), Extend leaves it unchanged.
//
// Unlike Plan, Extend moves no replica, so it is safe while the members are migrating between
// object stores.
func Extend(v Input, current Placement) Placement {
	if lists := v.appendSets(current.Groups); current.Groups != nil && len(lists) > len(current.Groups) {
		return Placement{Version: current.Version + 1, Groups: lists}
	}
	return current
}

// initialSets returns the first replica sets for a cluster that has so far kept every group on
// every member. A cluster needs sets once it has a shared object store and more members than
// replicas per group. Each group's set starts as its current voters.
//
// The result is nil if the cluster needs no sets, or if some group's voters are unknown.
func (v Input) initialSets() (initialSets [][]string) {
	staying := 0
	for _, n := range v.Nodes {
		// An unreachable joining node may never start.
		if n.State != membership.Leaving && (n.Ready || n.State != membership.Joining) {
			staying++
		}
	}
	if v.Replicas == 0 || !v.Shared || staying <= v.Replicas {
		return nil
	}
	initialSets = v.appendSets(nil)
	if len(initialSets) < len(v.Groups) {
		return nil
	}
	return initialSets
}

// appendSets appends a replica set for each group that has none yet, such as the child of a split.
// The new set consists of the group's current voters, except members in the state Joining.
//
// The sets are indexed by group id, so no group can be skipped. If a group's set would be empty,
// for example because its voters are unknown, neither that group nor any later one gets a set.
func (v Input) appendSets(lists [][]string) [][]string {
	lists = slices.Clip(lists)
	for _, g := range v.Groups[min(len(lists), len(v.Groups)):] {
		voters := slices.DeleteFunc(sorted(g.Voters), func(id string) bool {
			return slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.ID == id && n.State == membership.Joining })
		})
		if len(voters) == 0 || int(g.ID) != len(lists) {
			break
		}
		lists = append(lists, voters)
	}
	return lists
}

// Input is the cluster state that Plan and NextSplit work from. Nodes are in member list order, and
// groups in id order.
type Input struct {
	Replicas int  // replicas per group
	Shared   bool // all members use one object store, so a node need not hold every group
	PerNode  int  // groups split until there are at least about this many per node; 0 means 4
	Nodes    []Node
	Groups   []GroupLoad

	Splitting bool // a split is in progress
}

// Node is a member as Plan sees it.
type Node struct {
	ID    string
	Zone  string // failure domain, "" if it is not known
	State membership.State
	Ready bool // reachable
	Full  bool // the node has no free space for more groups
	Gone  bool // unreachable for so long that its groups should be reassigned
}

// GroupLoad is a group as its leader reports it. Bytes, Streams and Appends are for one replica,
// not summed over all.
type GroupLoad struct {
	ID      uint32
	Settled bool     // the latest Raft configuration is committed
	Voters  []string // nil if the leader is unreachable
	Slots   int      // number of slots that the group owns; 0 if it holds no streams
	Bytes   int64    // total size of its streams
	Streams int64
	Appends float64 // appends per second, averaged over about an hour

	EntryBytes  int64 // see Verdict.EntryBytes
	Indivisible bool  // see Group.Indivisible
	// KeepWhole rules out a split for size, because that would not divide the group, or its leader
	// does not know yet.
	KeepWhole bool
}

// Change adds a node to a group, removes one, or replaces one by another.
type Change struct {
	Group       uint32
	Add, Remove string // ids of nodes, "" for none
	Why         string
}

func (c Change) String() string {
	switch {
	case c.Remove == "":
		return fmt.Sprintf("group %d: add node %s (%s)", c.Group, c.Add, c.Why)
	case c.Add == "":
		return fmt.Sprintf("group %d: remove node %s (%s)", c.Group, c.Remove, c.Why)
	}
	return fmt.Sprintf("group %d: node %s instead of node %s (%s)", c.Group, c.Add, c.Remove, c.Why)
}

// planner changes replica sets and tracks the resulting load of each node. It refers to nodes by
// their index in the nodes slice.
type planner struct {
	nodes    []Node
	position map[string]int
	zones    []int // zone number of each node
	groups   []group
	replicas int // replicas per group
	staying  int // number of nodes that are not leaving
	reported int // number of groups whose load is known
	loads    []load
	changes  []Change
}

type group struct {
	nodes   []int // target replica set
	voters  []int // current voters; nil unless the group's Raft configuration is committed
	weight  amounts
	changed bool
}

func newPlanner(v Input, lists [][]string) *planner {
	p := &planner{replicas: v.Replicas, position: map[string]int{}, groups: make([]group, len(lists))}
	for _, n := range v.Nodes {
		p.add(n)
		if n.State != membership.Leaving {
			p.staying++
		}
	}
	for g, list := range lists {
		p.groups[g] = group{nodes: p.positions(list), weight: amounts{1}}
	}
	for _, g := range v.Groups {
		if int(g.ID) >= len(p.groups) || g.Voters == nil {
			continue
		}
		p.reported++
		p.groups[g.ID].weight = amounts{1, float64(g.Bytes), float64(g.Streams), g.Appends}
		if g.Settled {
			p.groups[g.ID].voters = p.positions(g.Voters)
		}
	}
	p.loads = p.nodeLoads()
	return p
}

func (p *planner) add(n Node) {
	zone := len(p.nodes) // a new zone number, unless an earlier node has the same zone
	if i := slices.IndexFunc(p.nodes, func(o Node) bool { return n.Zone != "" && o.Zone == n.Zone }); i >= 0 {
		zone = p.zones[i]
	}
	p.position[n.ID] = len(p.nodes)
	p.nodes, p.zones = append(p.nodes, n), append(p.zones, zone)
}

func (p *planner) positions(ids []string) (list []int) {
	for _, id := range ids {
		if _, known := p.position[id]; !known { // no longer a member
			p.add(Node{ID: id, State: membership.Leaving})
		}
		list = append(list, p.position[id])
	}
	return list
}

// holdsGroups reports whether the node should hold replicas.
func (n Node) holdsGroups() bool {
	return !n.Gone && (n.State == membership.Active || n.State == membership.Draining)
}

// acceptsGroups reports whether the node can be assigned more groups.
func (n Node) acceptsGroups() bool {
	return n.Ready && !n.Full && !n.Gone && n.State == membership.Active
}

// nodeIDs returns the ids of a group's nodes.
func (p *planner) nodeIDs(g int) []string {
	ids := make([]string, len(p.groups[g].nodes))
	for i, n := range p.groups[g].nodes {
		ids[i] = p.nodes[n].ID
	}
	return sorted(ids)
}

// noIndex stands for "no group" or "no node". For example, an exchange that only adds a node has
// noIndex as the node to remove.
const noIndex = -1

// exchange describes replacing one node (out) by another (in) in a group's replica set, and the
// effects of doing so.
type exchange struct {
	group, out, in int
	crowding       int // change in the number of replica pairs that share a zone
	// cost is the change in the imbalance of the nodes' loads (squared deviations); negative is
	// better.
	cost float64
}

func (x exchange) better(than exchange) bool {
	return x.crowding < than.crowding || x.crowding == than.crowding && x.cost < than.cost
}

func (p *planner) exchange(g, out, in int) exchange {
	x := exchange{group: g, out: out, in: in, crowding: p.crowding(g, out, in)}
	if out != noIndex {
		x.cost += p.loads[out].cost(p.groups[g].weight, -1)
	}
	if in != noIndex {
		x.cost += p.loads[in].cost(p.groups[g].weight, 1)
	}
	return x
}

// crowding measures how replacing one node (out) by another (in) affects a group's spread over
// zones. It returns the change in the number of pairs of the group's replicas that are in the same
// zone. A negative result is an improvement.
func (p *planner) crowding(g, out, in int) (more int) {
	for _, n := range p.groups[g].nodes {
		if n == out || !p.nodes[n].holdsGroups() {
			continue
		}
		if out != noIndex && p.zones[n] == p.zones[out] {
			more--
		}
		if in != noIndex && p.zones[n] == p.zones[in] {
			more++
		}
	}
	return more
}

// do applies an exchange to the replica set and the loads, and records it as a Change.
func (p *planner) do(x exchange, why string) {
	g := &p.groups[x.group]
	c := Change{Group: uint32(x.group), Why: why}
	g.nodes, g.changed = slices.Clone(g.nodes), true
	if x.out != noIndex {
		c.Remove = p.nodes[x.out].ID
		g.nodes = slices.DeleteFunc(g.nodes, func(n int) bool { return n == x.out })
		p.loads[x.out].add(g.weight, -1)
	}
	if x.in != noIndex {
		c.Add = p.nodes[x.in].ID
		g.nodes = append(g.nodes, x.in)
		p.loads[x.in].add(g.weight, 1)
	}
	p.changes = append(p.changes, c)
}

// canExchange reports whether the group's replica set may be changed now. out is the node to
// remove, or noIndex.
//
// Normally the previous change must be complete, which means that the group's voters are exactly
// the nodes of the set.
//
// There is one exception, because a node may fail after it was added to the set and before it
// became a voter. Waiting for it would block the group forever. So a node that is not a voter yet
// may be removed from the set, provided that all other nodes of the set are voters.
func (p *planner) canExchange(g, out int) bool {
	group := &p.groups[g]
	for _, n := range group.nodes {
		if n != out && !slices.Contains(group.voters, n) {
			return false
		}
	}
	return !group.changed && len(group.voters) > 0 &&
		(len(group.voters) == len(group.nodes) || out != noIndex && !slices.Contains(group.voters, out))
}

// Forecast predicts where planning will lead if nothing else in the cluster changes. It runs Plan
// and NextSplit repeatedly until neither has anything left to do. It assumes that every change
// completes, including those now in progress.
//
// It returns the final cluster state, the final placement, and all splits and changes that lead
// there.
func Forecast(v Input, current Placement) (later Input, end Placement, why []fmt.Stringer) {
	v.Groups, v.Splitting = slices.Clone(v.Groups), false
	for {
		for i := range v.Groups {
			if g := &v.Groups[i]; current.Groups != nil && g.Voters != nil && i < len(current.Groups) {
				g.Voters, g.Settled = current.Of(g.ID, nil), true
			}
		}
		next, changes := Plan(v, current)
		for _, c := range changes {
			why = append(why, c)
		}
		split, due := NextSplit(v, next)
		switch {
		case due:
			v, why = v.AfterSplit(split), append(why, split)
		case next.Version == current.Version:
			return v, current, why
		}
		current = next
	}
}
