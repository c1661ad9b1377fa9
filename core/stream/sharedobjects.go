package stream

import (
	"maps"
	"slices"
)

// A split does not copy cold objects. So the child group's streams still have bytes in the parent's
// objects, and the two groups share those objects:
//   - The parent keeps a shared object until the child releases it.
//   - If the child splits too, it shares the object with its own child in the same way.
//   - Only the group that created an object deletes it, once no group needs it.

// sharedObjects lists the cold objects that a child group still references. The group's own number
// lists its unfinished object (see pieces.go). It is immutable.
type sharedObjects struct {
	group   uint32
	objects []uint64 // sorted
}

// shareObjects records that the child group "to" references cold objects of this group. ranges has
// an item for each such object, by object number. The item's counters (ranges, bytes, names)
// describe the object's flushed ranges that move to the child. shareObjects subtracts them from
// this group's counters, and gives them to the child.
func (m *Machine) shareObjects(to *Machine, ranges map[uint64]object) {
	if len(ranges) == 0 {
		return
	}
	l := sharedObjects{to.Group(), slices.Sorted(maps.Keys(ranges))}
	for _, id := range l.objects {
		o, _ := tree(&m.objects).Get(id)
		moved := ranges[id]
		moved.size, moved.since = o.size, o.since
		tree(&to.objects).Set(translate(m.Group(), to.Group(), id), moved)
		o.ranges, o.bytes, o.names, o.sharers = o.ranges-moved.ranges, o.bytes-moved.bytes, o.names-moved.names, o.sharers+1
		tree(&m.objects).Set(id, o)
	}
	m.shared = append(slices.Clip(m.shared), l)
}

// releaseShared applies OpReturn, by which a child group gives up its references to shared cold
// objects. It ignores objects that were already released. The command names the objects by the
// child's numbers for them. These differ from the parent's numbers, so they must be converted (see
// translate).
func (m *Machine) releaseShared(c *Command) Result {
	released := make(map[uint64]bool, len(c.Objects))
	for _, id := range c.Objects {
		released[translate(c.Group, m.Group(), id)] = true
	}
	m.unshare(c.Group, released)
	return Result{}
}

// unshare drops a group's references to the released objects.
func (m *Machine) unshare(group uint32, released map[uint64]bool) {
	shared := slices.Clone(m.shared)
	for i, l := range shared {
		if l.group != group {
			continue
		}
		var left []uint64
		for _, id := range l.objects {
			if !released[id] {
				left = append(left, id)
				continue
			}
			o, _ := tree(&m.objects).Get(id)
			o.sharers--
			m.updateObject(id, o)
		}
		shared[i].objects = left
	}
	m.shared = slices.DeleteFunc(shared, func(l sharedObjects) bool { return len(l.objects) == 0 })
}

// countShared sets each object's count of child groups that share it. Raft snapshots store each
// child's list of objects, but not these counts.
func (m *Machine) countShared() {
	for _, l := range m.shared {
		for _, id := range l.objects {
			o, _ := tree(&m.objects).Get(id)
			o.sharers++
			tree(&m.objects).Set(id, o)
		}
	}
}

// rebuildShared records in each parent group which of its cold objects its child groups still
// reference. A restore drops these records, so they must be rebuilt. groups is indexed by group
// number.
//
// Children must be handled before their parents. A child may reference an object of its
// grandparent. Handling the child adds that object to the parent, and handling the parent then
// passes the reference on to the grandparent. A child has a higher number than its parent, so the
// loop runs backward.
func rebuildShared(groups []*Machine) {
	for _, m := range slices.Backward(groups) {
		foreignIDs, _ := m.ForeignObjects(tree(&m.objects).Keys())
		if len(foreignIDs) == 0 {
			continue
		}
		if m.parent == m.Group() { // its state is lost, and nothing else has named its parent
			m.parent = 0
		}
		// References propagate only to lower group numbers, so the parent must not be below an
		// owner.
		for _, id := range foreignIDs {
			owner, _ := ObjectOwner(m.Group(), id)
			m.parent = max(m.parent, owner)
		}
		parent := groups[m.parent]
		l := sharedObjects{group: m.Group()}
		for _, id := range foreignIDs {
			idInParent := translate(m.Group(), parent.Group(), id)
			o, ok := tree(&parent.objects).Get(idInParent)
			if !ok {
				from, _ := tree(&m.objects).Get(id)
				o.size = from.size
			}
			o.sharers++
			tree(&parent.objects).Set(idInParent, o)
			l.objects = append(l.objects, idInParent)
		}
		slices.Sort(l.objects)
		parent.shared = append(parent.shared, l)
	}
}

// ForeignObjects returns those of the given cold objects that another group created. This group
// references such objects because of a split. parent is the parent group, which keeps them alive
// for this group.
//
// Giving up such an object takes two commands:
//   - First, propose OpReturn to the parent. It releases this group's reference.
//   - Then propose OpSweep to this group. It removes the object from this group's garbage list. It
//     must come last, because that list is the reminder that the reference may still need to be
//     released.
func (m *Machine) ForeignObjects(objects []uint64) (foreignIDs []uint64, parent uint32) {
	for _, id := range objects {
		if id&foreign != 0 {
			foreignIDs = append(foreignIDs, id)
		}
	}
	return foreignIDs, m.parent
}
