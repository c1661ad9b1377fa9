package routing

import (
	"encoding/json"
	"errors"
	"fmt"

	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// RecordKey names the metadata entry of group 0 that holds the newest map, once a group was split.
const RecordKey = "cluster/slots"

// ErrInvalid says that a value is not a map that this program reads.
var ErrInvalid = errors.New("invalid map of slots")

const mapFormat = 1

// encodedMap is a map as JSON (docs/internals/formats/control.md). A group is the tuple of
// Share.Root, Share.Parts, Share.Part, Into (negated if All is set) and From.
type encodedMap struct {
	Format  int        `json:"format"`
	Version uint64     `json:"version"`
	First   uint32     `json:"first"`
	Groups  [][5]int64 `json:"groups"`
}

// Encode returns the map as JSON.
func (m *Map) Encode() ([]byte, error) {
	e := encodedMap{Format: mapFormat, Version: m.Version, First: m.initial}
	for _, g := range m.groups {
		into := int64(g.Into)
		if g.All {
			into = -into
		}
		e.Groups = append(e.Groups, [5]int64{int64(g.Share.Root), int64(g.Share.Parts), int64(g.Share.Part), into, int64(g.From)})
	}
	return json.Marshal(e)
}

// DecodeMap reads a map. It returns an error that wraps ErrInvalid unless each slot has one group.
func DecodeMap(data []byte) (*Map, error) {
	var e encodedMap
	if err := json.Unmarshal(data, &e); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if e.Format != mapFormat || e.First == 0 || len(e.Groups) < int(e.First) || len(e.Groups) > stream.MaxGroups {
		return nil, fmt.Errorf("%w: format %d, %d groups of %d", ErrInvalid, e.Format, len(e.Groups), e.First)
	}
	m := &Map{Version: e.Version, initial: e.First}
	for id, g := range e.Groups {
		if err := m.add(g); err != nil {
			return nil, fmt.Errorf("%w: group %d: %w", ErrInvalid, id, err)
		}
	}
	var err error
	m.owners, err = m.computeOwners()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return m, nil
}

var errInvalidGroup = errors.New("no group can have that")

func (m *Map) add(e [5]int64) error {
	for _, v := range e[:3] {
		if v < 0 || v > 1<<16 {
			return errInvalidGroup
		}
	}
	if from := e[4]; from < 0 || from > 0 && (len(m.groups) < int(m.initial) || from >= int64(len(m.groups))) {
		return errInvalidGroup
	}
	g := Group{Into: uint32(max(e[3], -e[3])), All: e[3] < 0, From: uint32(e[4])}
	if e[1] > 0 {
		g.Share = slot.Share{Groups: m.initial, Root: uint32(e[0]), Parts: uint32(e[1]), Part: uint32(e[2])}
	}
	if !g.Share.Valid() || int64(g.Into) != max(e[3], -e[3]) || g.Into >= stream.MaxGroups {
		return errInvalidGroup
	}
	m.groups = append(m.groups, g)
	return nil
}
