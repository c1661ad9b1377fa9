// Package routing maps streams to groups: name to slot (package slot), and slot to group. A Map is
// one version of the latter, a Table holds the newest one that a node knows, and a Splitter changes
// it by splitting groups.
//
// The package knows nothing of Raft or HTTP.
package routing

import (
	"errors"
	"fmt"
	"slices"

	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// ErrFull means that a group cannot be split: it has too few slots or is already splitting, or the
// cluster has stream.MaxGroups groups.
var ErrFull = errors.New("group cannot be split")

// Map assigns each slot to a group. It is immutable, and so safe for concurrent use. A cluster
// starts with NewMap.
//
// A split takes two versions: the first reserves the child's number, and the second moves the
// slots. A node that still sends a request to the parent gets a stream.MovedError.
type Map struct {
	Version uint64 // version of the record that all nodes share; 0 for the cluster's initial map

	initial uint32   // number of groups that the cluster began with
	groups  []Group  // by number
	owners  []uint16 // by slot
}

// Group is a group of a Map.
type Group struct {
	Share slot.Share // empty for the child of a planned split
	Into  uint32     // the child of a planned split, or 0
	All   bool       // the planned split moves all slots
	From  uint32     // the parent; 0 for an initial group
}

// NewMap returns a cluster's initial map, which assigns the slots to the groups round-robin. This
// is part of the data format.
func NewMap(groups uint32) *Map {
	m := &Map{initial: groups, groups: make([]Group, groups)}
	for g := range groups {
		m.groups[g].Share = slot.First(groups, g)
	}
	m.owners, _ = m.computeOwners()
	return m
}

// MapOf builds a map from the number of initial groups and the share of each group. It fails unless
// each slot has exactly one owner.
func MapOf(initial uint32, shares []slot.Share) (*Map, error) {
	m := &Map{Version: 1, initial: initial}
	for id, share := range shares {
		g := Group{Share: share}
		if uint32(id) >= initial {
			g.From = share.Root
		}
		m.groups = append(m.groups, g)
	}
	var err error
	m.owners, err = m.computeOwners()
	return m, err
}

// computeOwners returns the owner of each slot, or an error if one has several or none.
func (m *Map) computeOwners() ([]uint16, error) {
	owners, taken := make([]uint16, slot.Count(m.initial)), uint32(0)
	owned := make([]bool, len(owners))
	for id, g := range m.groups {
		g.Share.EachSlot(func(s uint32) {
			if !owned[s] {
				owned[s], owners[s] = true, uint16(id)
				taken++
			}
		})
	}
	total := 0
	for _, g := range m.groups {
		total += g.Share.Slots()
	}
	if int(taken) != len(owners) || total != len(owners) {
		return nil, fmt.Errorf("%d slots have a group, and groups have %d, of %d", taken, total, len(owners))
	}
	return owners, nil
}

// Groups returns the number of groups, including the children of planned splits.
func (m *Map) Groups() int { return len(m.groups) }

// Created returns the numbers of all groups, except for those that Reserve has only planned.
func (m *Map) Created() (ids []uint32) {
	for id, g := range m.groups {
		if id < int(m.initial) || m.groups[g.From].Into != uint32(id) {
			ids = append(ids, uint32(id))
		}
	}
	return ids
}

// Initial is the number of groups that the cluster began with.
func (m *Map) Initial() int { return int(m.initial) }

// At returns what the map says of a group.
func (m *Map) At(group uint32) Group { return m.groups[group] }

// Group is the group of a stream.
func (m *Map) Group(name stream.Name) uint32 { return m.of(name.Affinity()) }

// Home returns the group of the metadata entries with the given home (see stream.HomeOf).
func (m *Map) Home(home string) uint32 { return m.of(slot.Home(home)) }

func (m *Map) of(key string) uint32 { return uint32(m.owners[slot.Of(key, m.initial)]) }

// Reserve returns the next map, which plans to move half or all of a group's slots to a new child,
// and the child's number.
func (m *Map) Reserve(group uint32, all bool) (next *Map, number uint32, err error) {
	g := m.groups[group]
	if _, _, ok := g.Share.Halve(); !ok && !all || g.Share.Empty() || g.Into != 0 || len(m.groups) == stream.MaxGroups {
		return nil, 0, fmt.Errorf("%w: %d", ErrFull, group)
	}
	number = uint32(len(m.groups))
	return m.with(m.Version+1, func(groups []Group) []Group {
		groups[group].Into, groups[group].All = number, all
		return append(groups, Group{From: group})
	}), number, nil
}

// Split returns the next map, in which a group's planned split has moved the slots.
func (m *Map) Split(group uint32) *Map {
	g := m.groups[group]
	if g.Into == 0 {
		return m
	}
	return m.with(m.Version+1, func(groups []Group) []Group {
		kept, moved, _ := g.Share.Halve()
		if g.All {
			kept, moved = slot.Share{}, g.Share
		}
		groups[group], groups[g.Into].Share = Group{Share: kept, From: g.From}, moved
		return groups
	})
}

// hasSplit reports whether a parent has carried out its split into a child.
func (m *Map) hasSplit(parent, child uint32) bool {
	return int(child) < m.Groups() && m.At(parent).Into != child
}

// withSplitsOf returns m with those of its planned splits carried out that are complete in another
// map.
func (m *Map) withSplitsOf(other *Map) *Map {
	next := m
	for parent, g := range m.groups {
		if g.Into != 0 && other.hasSplit(uint32(parent), g.Into) {
			next = next.Split(uint32(parent))
		}
	}
	return next
}

func (m *Map) with(version uint64, change func([]Group) []Group) *Map {
	next := &Map{Version: version, initial: m.initial, groups: change(slices.Clone(m.groups))}
	next.owners, _ = next.computeOwners()
	return next
}
