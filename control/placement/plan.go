package placement

import (
	"fmt"
	"slices"

	"ursula/control/membership"
)

// Plan returns the placement that the cluster is to reach next, and the changes with their reasons. If nothing is to
// change, it returns now. A list changes by one node at a time, and only when the group's voters are what it says, so
// at any time most nodes in a list know the group's leader.
func Plan(v Input, now Placement) (next Placement, why []Change) {
	next = now
	if now.Groups != nil {
		next.Groups = v.appendSets(now.Groups)
	} else if next.Groups = v.initialSets(); next.Groups == nil {
		return now, nil
	}
	p := newPlanner(v, next.Groups)
	for g := range p.groups {
		p.repair(g)
	}
	p.balance()
	if len(now.Groups) == len(next.Groups) && len(p.changes) == 0 {
		return now, nil
	}
	next.Version++
	next.Groups = slices.Clone(next.Groups)
	for _, c := range p.changes {
		next.Groups[c.Group] = p.nodeIDs(int(c.Group))
	}
	return next, p.changes
}

// Extend adds the groups that a placement with lists does not have yet, on their present voters. Unlike
// Plan it moves no replica, so it is safe while the members use different stores.
func Extend(v Input, now Placement) Placement {
	if lists := v.appendSets(now.Groups); now.Groups != nil && len(lists) > len(now.Groups) {
		return Placement{Version: now.Version + 1, Groups: lists}
	}
	return now
}

// initialSets returns the first lists of a cluster that has none: the voters of each group. It returns nil if the
// cluster needs no lists, or if the voters of some group are not known.
func (v Input) initialSets() (initialSets [][]string) {
	staying := 0
	for _, n := range v.Nodes {
		if n.State != membership.Leaving && (n.Ready || n.State != membership.Joining) { // a node that has not come yet may never do
			staying++
		}
	}
	if v.Replicas == 0 || !v.Shared || staying <= v.Replicas {
		return nil
	}
	if initialSets = v.appendSets(nil); len(initialSets) < len(v.Groups) {
		return nil
	}
	return initialSets
}

// appendSets appends the lists of groups that have none, such as one that came of a split: the voters. It ends before a group
// whose voters are not known.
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

// Input is what a plan is made from. Nodes are in the order of the member list, groups in that
// of their ids.
type Input struct {
	Replicas int  // of a group
	Shared   bool // every member keeps its cold objects in the same store, so that a node can do without a group
	PerNode  int  // groups for each node below which groups split; 4 if 0
	Nodes    []Node
	Groups   []GroupLoad

	Splitting bool // a group is about to give slots to a new one
}

// Node is a member.
type Node struct {
	ID    string
	Zone  string // failure domain, "" if it is not known
	State membership.State
	Ready bool // it answers
	Full  bool // it has no room for more groups
	Gone  bool // it has not answered for so long that its groups are to be elsewhere
}

// GroupLoad is a group as its leader reports it. The load is that of one replica.
type GroupLoad struct {
	ID      uint32
	Settled bool     // the voters are committed
	Voters  []string // nil if the leader does not answer
	Slots   int      // of streams; 0: it has none
	Bytes   int64    // of its streams
	Streams int64
	Appends float64 // a second, averaged over about an hour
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

// planner changes lists, and keeps account of the load that each node has with them. It
// refers to nodes by their positions.
type planner struct {
	nodes    []Node
	position map[string]int
	zones    []int // of the nodes
	groups   []group
	replicas int // of a group
	staying  int // nodes that do not leave
	reported int // groups whose load is known
	loads    []load
	changes  []Change
}

type group struct {
	nodes   []int // that are to have it
	voters  []int // nil unless they are settled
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
	zone := len(p.nodes) // one of its own, unless another node is there
	if i := slices.IndexFunc(p.nodes, func(o Node) bool { return n.Zone != "" && o.Zone == n.Zone }); i >= 0 {
		zone = p.zones[i]
	}
	p.position[n.ID] = len(p.nodes)
	p.nodes, p.zones = append(p.nodes, n), append(p.zones, zone)
}

func (p *planner) positions(ids []string) (list []int) {
	for _, id := range ids {
		if _, known := p.position[id]; !known { // it is not a member any more
			p.add(Node{ID: id, State: membership.Leaving})
		}
		list = append(list, p.position[id])
	}
	return list
}

// holdsGroups reports whether a node is to have groups.
func (n Node) holdsGroups() bool {
	return !n.Gone && (n.State == membership.Active || n.State == membership.Draining)
}

// acceptsGroups reports whether a node can be given more groups.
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

// noIndex is the node that an exchange removes or adds if it only does the other.
const noIndex = -1

// exchange is one node of a group for another, and what comes of it.
type exchange struct {
	group, out, in int
	crowding       int     // more pairs of the group's nodes in one zone
	cost           float64 // by how much the loads get less even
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

// crowding returns how many more pairs of a group's nodes are in one zone after an exchange.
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

// do plans an exchange.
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

// canExchange reports whether a node of the group can be exchanged now. The voters have to be the group's nodes. A node that
// has not become a voter yet can be exchanged as soon as the others are.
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

// Forecast returns the cluster and the placement that there would be in the end, if nothing else changed, and all
// splits and changes on the way there. What is under way is taken as done.
func Forecast(v Input, now Placement) (later Input, end Placement, why []fmt.Stringer) {
	v.Groups, v.Splitting = slices.Clone(v.Groups), false
	for {
		for i := range v.Groups {
			if g := &v.Groups[i]; now.Groups != nil && g.Voters != nil && i < len(now.Groups) {
				g.Voters, g.Settled = now.Of(g.ID, nil), true
			}
		}
		next, changes := Plan(v, now)
		for _, c := range changes {
			why = append(why, c)
		}
		split, due := NextSplit(v, next)
		switch {
		case due:
			v, why = v.AfterSplit(split), append(why, split)
		case next.Version == now.Version:
			return v, now, why
		}
		now = next
	}
}
