package placement

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/control/membership"
)

// Placement is the target replica set of each group. Copies share the slices, which must not be
// modified.
type Placement struct {
	Version uint64 // incremented by each change; 0 if no placement is stored yet
	// Groups holds the node ids by group, sorted by membership.CompareIDs; nil if every member has
	// every group.
	Groups [][]string
}

// Of returns the target replica set of the group, or all the given members if the placement has no
// replica sets (every member has every group). The caller must not modify the result.
func (p Placement) Of(group uint32, members []string) []string {
	switch {
	case p.Groups == nil:
		return members
	case int(group) >= len(p.Groups):
		return nil
	}
	return p.Groups[group]
}

// Initial returns a new cluster's placement, as the initial members' settings ask for it. That is
// the zero Placement if the settings put every group on every member. Otherwise it is the result of
// First for their number of replicas per group.
func Initial(members []membership.InitialMember, groups int) Placement {
	replicas, some := membership.Spread(members)
	if !some {
		return Placement{}
	}
	var ids []string
	for _, f := range members {
		ids = append(ids, f.ID)
	}
	return First(ids, groups, replicas)
}

// First returns the first placement of a cluster, which spreads the groups evenly over the initial
// members. The result does not depend on the order of the ids, so all initial members compute the
// same one.
//
// If the number of initial members is at most the number of replicas per group, every member holds
// every group. First then returns the zero Placement, which puts every group on every member and
// need not be stored.
func First(members []string, groups, replicas int) Placement {
	if len(members) <= replicas {
		return Placement{}
	}
	members = slices.SortedFunc(slices.Values(members), membership.CompareIDs)
	ring := slices.Concat(members, members)
	p := Placement{Version: 1, Groups: make([][]string, groups)}
	for g := range p.Groups {
		first := g % len(members)
		p.Groups[g] = sorted(ring[first : first+replicaCount(uint32(g), replicas, len(members))])
	}
	return p
}

// replicaCount returns how many replicas the group should have. Group 0 holds the cluster's
// metadata, so with five or more nodes it gets at least five replicas and tolerates two failures.
func replicaCount(group uint32, replicas, nodes int) int {
	if group == 0 && nodes >= 5 {
		replicas = max(replicas, 5)
	}
	return min(replicas, nodes)
}

func sorted(ids []string) []string {
	return slices.SortedFunc(slices.Values(ids), membership.CompareIDs)
}

// Everywhere reports whether the placement assigns every group to all of these members.
func (p Placement) Everywhere(members []string) bool {
	return !slices.ContainsFunc(p.Groups, func(nodes []string) bool {
		return slices.ContainsFunc(members, func(id string) bool { return !slices.Contains(nodes, id) })
	})
}

// RecordKey names the metadata entry of group 0 that holds the placement.
const RecordKey = "cluster/placement"

// format is the version of the encoding. maxEncoded is the size limit in bytes, enough for 4096
// groups on 64 nodes.
const (
	format     = 1
	maxEncoded = 1 << 20
)

// ErrInvalid is returned for a placement that is malformed or has an unsupported format.
var ErrInvalid = errors.New("invalid placement")

// encoded is the JSON form of a Placement. Groups refers to nodes by their index in Nodes.
type encoded struct {
	Format  int      `json:"format"`
	Version uint64   `json:"version"`
	Nodes   []string `json:"nodes,omitempty"`
	Groups  [][]int  `json:"groups,omitempty"`
}

// Encode returns the placement as JSON (docs/internals/formats/control.md).
func (p Placement) Encode() ([]byte, error) {
	if p.Groups != nil && len(p.Groups) == 0 {
		return nil, fmt.Errorf("%w: lists of no groups", ErrInvalid)
	}
	position := map[string]int{}
	for _, nodes := range p.Groups {
		for _, id := range nodes {
			position[id] = 0
		}
	}
	e := encoded{Format: format, Version: p.Version, Nodes: slices.SortedFunc(maps.Keys(position), membership.CompareIDs)}
	for i, id := range e.Nodes {
		position[id] = i
	}
	for _, nodes := range p.Groups {
		list := make([]int, len(nodes))
		for i, id := range nodes {
			list[i] = position[id]
		}
		e.Groups = append(e.Groups, list)
	}
	if err := e.validate(); err != nil {
		return nil, err
	}
	return json.Marshal(e)
}

// Decode parses the output of Encode. It rejects other formats and invalid replica sets.
func Decode(data []byte) (Placement, error) {
	var e encoded
	if len(data) > maxEncoded {
		return Placement{}, fmt.Errorf("%w: %d bytes", ErrInvalid, len(data))
	}
	if err := json.Unmarshal(data, &e); err != nil {
		return Placement{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := e.validate(); err != nil {
		return Placement{}, err
	}
	p := Placement{Version: e.Version}
	for _, list := range e.Groups {
		nodes := make([]string, len(list))
		for i, position := range list {
			nodes[i] = e.Nodes[position]
		}
		p.Groups = append(p.Groups, nodes)
	}
	return p, nil
}

func (e encoded) validate() error {
	if e.Format != format {
		return fmt.Errorf("%w: it has format %d, and this program reads %d", ErrInvalid, e.Format, format)
	}
	if len(e.Groups) > membership.MaxGroups {
		return fmt.Errorf("%w: %d groups", ErrInvalid, len(e.Groups))
	}
	for i, id := range e.Nodes {
		if err := membership.ValidID(id); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		if i > 0 && membership.CompareIDs(e.Nodes[i-1], id) >= 0 {
			return fmt.Errorf("%w: nodes %s and %s are out of order", ErrInvalid, e.Nodes[i-1], id)
		}
	}
	for g, list := range e.Groups {
		if !ascending(list, len(e.Nodes)) {
			return fmt.Errorf("%w: group %d has the nodes %v", ErrInvalid, g, list)
		}
	}
	return nil
}

// ascending reports whether the given list is non-empty and strictly ascending, with all values in
// [0, limit).
func ascending(list []int, limit int) bool {
	last := -1
	for _, position := range list {
		if position <= last || position >= limit {
			return false
		}
		last = position
	}
	return last >= 0
}
