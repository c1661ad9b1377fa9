package placement

import (
	"slices"

	"ursula/control/membership"
)

// planner changes lists, and keeps account of the load that each node has with them. It
// refers to nodes by their positions.
type planner struct {
	nodes    []Node
	position map[string]int
	zones    []int // of the nodes
	groups   []group
	replicas int // of a group
	staying  int // nodes that do not leave
	told     int // groups whose load is known
	loads    []load
	changes  []Change
}

type group struct {
	nodes   []int // that are to have it
	voters  []int // nil unless they are settled
	weight  amounts
	changed bool
}

func newPlanner(v View, lists [][]string) *planner {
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
		p.told++
		p.groups[g.ID].weight = amounts{1, float64(g.Bytes), float64(g.Streams), g.Appends}
		if g.Settled {
			p.groups[g.ID].voters = p.positions(g.Voters)
		}
	}
	p.loads = p.weigh()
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

// counts reports whether a node is to have groups.
func (n Node) counts() bool {
	return !n.Gone && (n.State == membership.Active || n.State == membership.Draining)
}

// takes reports whether a node can be given more groups.
func (n Node) takes() bool { return n.Ready && !n.Full && !n.Gone && n.State == membership.Active }

// list returns the ids of a group's nodes.
func (p *planner) list(g int) []string {
	ids := make([]string, len(p.groups[g].nodes))
	for i, n := range p.groups[g].nodes {
		ids[i] = p.nodes[n].ID
	}
	return sorted(ids)
}
