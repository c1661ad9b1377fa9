package placement

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ursula/control/membership"
)

// RecordKey names the metadata entry of group 0 that holds the placement.
const RecordKey = "cluster/placement"

// format is the version of the encoded placement, and maxEncoded its size in bytes: 4096 groups
// that 64 nodes have.
const (
	format     = 1
	maxEncoded = 1 << 20
)

// ErrInvalid says that a value is not a placement that this program reads or writes.
var ErrInvalid = errors.New("invalid placement")

// encoded names each node once, and then by its position in Nodes.
type encoded struct {
	Format  int      `json:"format"`
	Version uint64   `json:"version"`
	Nodes   []string `json:"nodes,omitempty"`
	Groups  [][]int  `json:"groups,omitempty"`
}

// Encode returns the placement as JSON (docs/formats/control.md).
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

// Decode reads what Encode wrote. It refuses other formats and lists that are not valid.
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

// ascending says that a list has at least one position, each below limit and none twice.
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
