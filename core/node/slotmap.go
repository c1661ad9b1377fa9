package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"ursula/core/routing"
	"ursula/core/stream"
)

// slotMap is what a node knows of the map from slots to groups.
type slotMap struct {
	atomic.Pointer[routing.Map] // by which requests go: the shared one, and what groups have told since

	mu     sync.Mutex                  // held while shared changes, and the data directory notes it
	shared atomic.Pointer[routing.Map] // the newest that this node has read of the cluster's
}

// set takes a shared map over, if it is newer. It reports whether it is. The caller holds mu.
func (s *slotMap) set(m *routing.Map) (newer bool) {
	if now := s.shared.Load(); now != nil && m.Version <= now.Version {
		return false
	}
	s.shared.Store(m)
	s.Store(m)
	return true
}

// planned returns what the shared map says of a group, nothing if it does not know it yet.
func (s *slotMap) planned(id uint32) routing.Group {
	if m := s.shared.Load(); int(id) < m.Groups() {
		return m.At(id)
	}
	return routing.Group{}
}

// hasNoted reports whether the shared map says that a group has given slots to a new one.
func (s *slotMap) hasNoted(from, to uint32) bool {
	m := s.shared.Load()
	return int(to) < m.Groups() && m.At(from).Into != to
}

// slotsFile keeps the newest shared map in the data directory. Without it, a node finds the way by what groups tell.
const slotsFile = "slots.json"

// Slots returns the newest map from slots to groups that this node has read. A cluster begins with one that needs no record.
func (d *Directory) Slots() (*routing.Map, error) {
	stored, err := d.Load(slotsFile)
	if err != nil || stored == nil {
		return routing.NewMap(uint32(d.Identity().Groups)), err
	}
	m, err := routing.DecodeMap(stored)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: delete it, and the node asks the others", slotsFile, err)
	}
	return m, nil
}

// learnSlots takes over a map that the cluster shares.
func (n *Node) learnSlots(m *routing.Map) error {
	n.slots.mu.Lock()
	defer n.slots.mu.Unlock()
	if !n.slots.set(m) {
		return nil
	}
	for id := range uint32(m.Groups()) {
		if m.At(id).Into != 0 {
			n.splits.Mark(id)
		}
		n.newLeaders.Mark(id) // live readers look again
	}
	if n.directory == nil || !n.Durable() {
		return nil
	}
	return n.directory.noteSlots(m)
}

// noteSlots keeps a map, after which programs that know no splits refuse the directory. No group splits before the leader of it
// has read the map.
func (d *Directory) noteSlots(m *routing.Map) error {
	if id := d.Identity(); id.Version < splitVersion {
		id.Version = splitVersion
		if err := d.write(id); err != nil {
			return err
		}
	}
	encoded, err := m.Encode()
	if err != nil {
		return err
	}
	return d.Save(slotsFile, encoded)
}

// FollowSlots reads the map from slots to groups whenever it changes, until ctx is done. A node with replicas does so by
// itself.
func (n *Node) FollowSlots(ctx context.Context) {
	for record, known := n.ClusterMetadata(routing.RecordKey), uint64(0); ; {
		value, version, err := record.Next(ctx, known)
		if err != nil {
			return
		}
		known = version
		m, err := routing.DecodeMap(value)
		if err == nil {
			err = n.learnSlots(m)
		}
		if err != nil {
			n.options.Logger.Error("a new map of slots is not taken over", "error", err)
		}
	}
}

// changeSlots changes the map that all nodes share.
func (n *Node) changeSlots(ctx context.Context, change func(*routing.Map) (*routing.Map, error)) error {
	var next *routing.Map
	err := n.ClusterMetadata(routing.RecordKey).Update(ctx, func(value []byte) ([]byte, error) {
		now, err := routing.NewMap(uint32(n.id.Groups)), error(nil)
		if value != nil {
			if now, err = routing.DecodeMap(value); err != nil {
				return nil, err
			}
		}
		if next, err = change(now); err != nil || next == now {
			return nil, err
		}
		return next.Encode()
	})
	if err != nil {
		return err
	}
	return n.learnSlots(next)
}

// nodesOf names the nodes that are to have a replica of a group. A new group begins on those of the old one, until the
// cluster has decided where it is to be.
func (n *Node) nodesOf(group uint32) []string {
	for m := n.slots.Load(); ; group = m.At(group).From {
		switch ids := n.options.Cluster.Replicas(group); {
		case ids != nil || int(group) < n.id.Groups:
			return ids
		case int(group) >= m.Groups():
			return n.options.Cluster.Peers()
		}
	}
}

// Groups is the number of groups that this node knows of.
func (n *Node) Groups() int { return n.slots.Load().Groups() }

// SlotsOf returns by group, as the cluster's record says, how many slots it has, and the new group that is about to get slots
// of it, 0 for none.
func (n *Node) SlotsOf() (slots []int, into []uint32) {
	m := n.slots.shared.Load()
	for id := range uint32(m.Groups()) {
		slots, into = append(slots, m.At(id).Share.Slots()), append(into, m.At(id).Into)
	}
	return slots, into
}

// hasGiven reports whether a group has given slots to another one.
func (g *nodeGroup) hasGiven(to uint32) (given bool) {
	g.engine.Replica().View(func(m *stream.Machine) {
		for _, other := range m.Given() {
			given = given || other.Group == to
		}
	})
	return given
}
