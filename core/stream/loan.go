package stream

import (
	"maps"
	"slices"
)

// After a split, streams of the new group have bytes in objects of the old one, or in those that
// it needed of a third. The old group keeps them until the new one gives them back, which may
// have lent them to another one in the meantime. So an object is deleted by the group that
// numbered it, when nobody needs it any more.

// loan is the objects that another group needs. It does not change.
type loan struct {
	group   uint32
	objects []uint64 // sorted
}

// lend gives objects to a new group, with what its streams have in each.
func (m *Machine) lend(to *Machine, ranges map[uint64]object) {
	if len(ranges) == 0 {
		return
	}
	l := loan{to.Group(), slices.Sorted(maps.Keys(ranges))}
	for _, id := range l.objects {
		o, _ := m.objects.Get(id)
		moved := ranges[id]
		moved.size, moved.since = o.size, o.since
		to.objects.Set(translate(m.Group(), to.Group(), id), moved)
		o.ranges, o.bytes, o.names, o.lent = o.ranges-moved.ranges, o.bytes-moved.bytes, o.names-moved.names, o.lent+1
		m.objects.Set(id, o)
	}
	m.loans = append(slices.Clip(m.loans), l)
}

// takeBack carries out OpReturn, which has the objects as the other group refers to them. Those that it has given back
// already do not count.
func (m *Machine) takeBack(c *Command) Result {
	back := make([]uint64, len(c.Objects))
	for i, id := range c.Objects {
		back[i] = translate(c.Group, m.Group(), id)
	}
	loans := slices.Clone(m.loans)
	for i, l := range loans {
		if l.group != c.Group {
			continue
		}
		var left []uint64
		for _, id := range l.objects {
			if !slices.Contains(back, id) {
				left = append(left, id)
				continue
			}
			o, _ := m.objects.Get(id)
			o.lent--
			m.keepObject(id, o)
		}
		loans[i].objects = left
	}
	m.loans = slices.DeleteFunc(loans, func(l loan) bool { return len(l.objects) == 0 })
	return Result{}
}

// countLent notes with each object in how many loans it is. A snapshot has only the loans.
func (m *Machine) countLent() {
	for _, l := range m.loans {
		for _, id := range l.objects {
			o, _ := m.objects.Get(id)
			o.lent++
			m.objects.Set(id, o)
		}
	}
}

// lendAgain makes the loans of groups, by number, that know none. Each borrows from the group that it was split from, which has
// a lower number.
func lendAgain(groups []*Machine) {
	for _, m := range slices.Backward(groups) {
		borrowed, _ := m.Borrowed(m.objects.Keys())
		if len(borrowed) == 0 {
			continue
		}
		lender := groups[m.lender]
		l := loan{group: m.Group()}
		for _, id := range borrowed {
			lent := translate(m.Group(), lender.Group(), id)
			o, ok := lender.objects.Get(lent)
			if !ok {
				from, _ := m.objects.Get(id)
				o.size = from.size
			}
			o.lent++
			lender.objects.Set(lent, o)
			l.objects = append(l.objects, lent)
		}
		slices.Sort(l.objects)
		lender.loans = append(lender.loans, l)
	}
}

// Borrowed returns those of some objects that other groups have numbered, and the group that lent them. It is told by
// OpReturn when nothing here needs them, before OpSweep.
func (m *Machine) Borrowed(objects []uint64) (borrowed []uint64, lender uint32) {
	for _, id := range objects {
		if id&foreign != 0 {
			borrowed = append(borrowed, id)
		}
	}
	return borrowed, m.lender
}
