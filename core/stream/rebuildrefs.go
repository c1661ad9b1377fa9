package stream

import (
	"cmp"
	"strings"
)

// forgetReferences removes all references, for rebuildReferences. Until then, a source that is
// looked up for each of its forks would decode all its inline references each time.
//
// A fork's private copy keeps its reference, by which adoptCopies recognizes it.
func (m *Machine) forgetReferences() {
	hasRefs := func(s *state) bool { return s.refCount() > 0 && !s.name.isForkCopy() }
	m.updateRetained(hasRefs, func(s *state) {
		s.extra.refs, s.extra.refRows = nil, 0
	})
}

// dropRefRows removes all reference rows. It does not go by the counts of their sources, because a
// damaged state may have rows without a source.
func (m *Machine) dropRefRows() {
	if m.usesRefRows() && m.local.internal > 0 {
		m.update(func(s *state) bool { return s.name.isRefRow() }, m.remove)
	}
}

// referenceSet has the references of all forks, as the rows of a temporary machine. Its index sorts
// them by source in bounded memory, so that a source's entry is not written once for each batch.
type referenceSet struct {
	*reconciliation
	rows *Machine
	// hidden has an entry for each soft-deleted source with references, which counts them in
	// refRows. The source's own entry may be too large to rewrite for each fork that is removed.
	hidden *Machine
}

// rebuildReferences gives each source the references of its forks, and removes the soft-deleted
// streams that have none. The groups must have forgotten their references.
func (r *reconciliation) rebuildReferences() {
	x := referenceSet{reconciliation: r, rows: NewMachine(0), hidden: NewMachine(0)}
	defer x.rows.Release()
	defer x.hidden.Release()
	for _, m := range r.groups {
		x.rows.UseIndex(cmp.Or(x.rows.streams.index, m.streams.index))
	}
	x.hidden.UseIndex(x.rows.streams.index)
	for _, m := range r.groups {
		m.dropRefRows()
		x.collect(m)
	}
	x.countForHidden()
	x.dropHidden()
	x.store()
	if err := cmp.Or(x.rows.Err(), x.hidden.Err()); err != nil {
		for _, m := range r.groups {
			m.streams.broken = err // any of them may lack references
		}
	}
}

// collect adds the references of a group's forks.
func (x referenceSet) collect(m *Machine) {
	m.streams.eachRetained(func(s *state) bool {
		if s.isFork() {
			x.rows.streams.insert(x.rows.newRefRow(s.fork.Source, s.fork.Ref))
		}
		return x.rows.spillBatch() == nil
	})
	// Keep a read error, which a later spill may hide by replacing the damaged table.
	m.streams.broken = m.Err()
}

// each calls visit for each reference, and done after the last one of each source. Both get the
// source's group.
func (x referenceSet) each(visit func(m *Machine, source Name, ref string), done func(m *Machine, source Name)) {
	var m *Machine
	var current Name
	finish := func() {
		if m != nil {
			done(m, current)
			_ = m.spillBatch() // the caller checks Err
		}
	}
	x.rows.streams.Scan(func(name Name, _ *state) bool {
		source, ref, _ := name.cutRefRow()
		if source != current {
			finish()
			m = x.groups[x.groupOf(source)]
			current = source
		}
		visit(m, source, ref)
		return true
	})
	finish()
	x.rows.streams.broken = x.rows.Err() // as in collect
}

// countForHidden fills x.hidden.
func (x referenceSet) countForHidden() {
	n := 0
	countRef := func(*Machine, Name, string) { n++ }
	saveCount := func(m *Machine, source Name) {
		if s, ok := m.streams.Get(source); ok && s.deleted {
			x.setCount(s.name, n)
		}
		n = 0
	}
	x.each(countRef, saveCount)
}

// count returns the number of references of a soft-deleted stream.
func (x referenceSet) count(source Name) int {
	s, ok := x.hidden.streams.Get(source)
	// Keep a read error, as in collect.
	x.hidden.streams.broken = x.hidden.Err()
	if !ok {
		return 0
	}
	return s.readExtra().refRows
}

func (x referenceSet) setCount(source Name, n int) {
	m := x.hidden
	s, ok := m.streams.Get(source)
	if !ok {
		s = m.newEmpty(source)
		m.streams.insert(s)
	}
	m.mutable(s).editExtra().refRows = n
	_ = m.spillBatch() // rebuildReferences checks Err
}

// dropHidden removes the soft-deleted streams that no fork reads any more. A removed stream may
// itself be a fork, and may have been the last reader of a soft-deleted source. dropHidden then
// removes that source too, and so on along the chain.
func (x referenceSet) dropHidden() {
	unread := func(s *state) bool { return s.deleted && x.count(s.name) == 0 }
	for _, m := range x.groups {
		m.updateRetained(unread, func(s *state) {
			x.dropChain(m, s)
		})
	}
}

// dropChain removes the stream s from its group m, and then each soft-deleted source that has
// thereby lost its last fork.
func (x referenceSet) dropChain(m *Machine, s *state) {
	for s != nil {
		m.drop(s)
		x.forget(s.name)
		_ = m.spillBatch() // the caller checks Err
		m, s = x.release(s.fork)
	}
}

// release removes the reference of a removed stream, if f says that it was a fork. If that was the
// last reference of a soft-deleted source, release returns its group and the source. Otherwise both
// results are nil.
//
// The source is missing if it was the fork's private copy of its inherited bytes, because that copy
// is removed together with the fork.
func (x referenceSet) release(f *Fork) (*Machine, *state) {
	if f == nil {
		return nil, nil
	}
	if row, ok := x.rows.streams.Get(f.Source.refRow(f.Ref)); ok {
		x.rows.streams.remove(row, x.rows.generation, 0)
		_ = x.rows.spillBatch() // rebuildReferences checks Err
	}
	if o := x.outlineOf(f); o == nil || !o.deleted {
		return nil, nil
	}
	n := x.count(f.Source)
	x.setCount(f.Source, max(n-1, 0))
	if n != 1 {
		return nil, nil
	}
	m := x.groups[x.groupOf(f.Source)]
	s, ok := m.streams.Get(f.Source)
	if !ok {
		return nil, nil
	}
	return m, m.mutable(s)
}

// store gives the references to their sources, in the form that each group's feature version
// allows.
func (x referenceSet) store() {
	var inline []string
	rows := 0
	addRef := func(m *Machine, source Name, ref string) {
		if len(inline) < maxInlineRefs || !m.usesRefRows() {
			inline = append(inline, strings.Clone(ref))
			return
		}
		m.add(m.newRefRow(source, ref))
		rows++
		_ = m.spillBatch() // the caller checks Err
	}
	saveSource := func(m *Machine, source Name) {
		if s, ok := m.streams.Get(source); ok {
			extra := m.mutable(s).editExtra()
			extra.refs, extra.refRows = inline, rows
		}
		inline, rows = nil, 0
	}
	x.each(addRef, saveSource)
}
