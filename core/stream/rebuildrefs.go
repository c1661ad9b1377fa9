package stream

import (
	"bytes"
	"cmp"
	"strings"
)

// forgetReferences removes all references, for rebuildReferences. Until then, a source that is
// looked up for each of its forks would decode all its inline references each time.
func (m *Machine) forgetReferences() {
	if m.totals().sources == 0 {
		return
	}
	m.updateRetained((*state).hasForkRefs, func(s *state) {
		s.extra.refs, s.extra.refRows = nil, 0
	})
}

// hasForkRefs reports whether a stream has references that a restore rebuilds. A fork's private
// copy keeps its reference, by which adoptCopies recognizes it.
func (s *state) hasForkRefs() bool { return s.refCount() > 0 && !s.name.isForkCopy() }

// dropRefRows removes all reference rows. It does not go by the counts of their sources, because a
// damaged state may have rows without a source.
func (m *Machine) dropRefRows() {
	if m.usesRefRows() && m.totals().refRows > 0 {
		m.updateAmong((*streamSet).scanRefRows, func(*state) bool { return true }, m.remove)
	}
}

// scanRefRows visits the reference rows, the cached ones first. It decodes no other entries.
func (t *streamSet) scanRefRows(visit func(Name, *state) bool) {
	more := true
	t.scanCached(func(name Name, s *state) bool {
		more = !name.isRefRow() || visit(name, s)
		return more
	})
	if !more {
		return
	}
	infix := []byte(refRowInfix)
	t.check(t.disk.merge(t.disk.all(), []byte{keyEntry}, []byte{keyEntry + 1}, func(key, value []byte, in *layer) bool {
		if !bytes.Contains(key, infix) {
			return true
		}
		name := nameOf(key)
		if _, cached := tree(&t.cache).Get(name); cached {
			return true
		}
		s, err := t.disk.decode(in, name, value, nil)
		return t.check(err) && (s.absent || visit(name, s))
	}))
}

// references has the references of all forks to the sources in one group. They are the rows of a
// temporary machine, whose index sorts them by source in bounded memory. So a source's entry is not
// written once for each batch.
type references struct {
	group *Machine
	rows  *Machine
	// adding is a lock for rows while the forks of all groups are collected. It is a channel
	// because it is held across I/O.
	adding chan struct{}
	// hidden has an entry for each soft-deleted stream of the group, which counts its references in
	// refRows. The stream's own entry may be too large to rewrite for each fork that is removed.
	hidden *Machine
}

// referenceSet has the references of all groups.
type referenceSet struct {
	*reconciliation
	byGroup []*references
}

// rebuildReferences gives each source the references of its forks, and removes the soft-deleted
// streams that have none. The groups must have forgotten their references. now is as for Reconcile.
func rebuildReferences(groups []*Machine, groupOf func(Name) int, now int64) {
	x := newReferenceSet(groups, groupOf)
	InParallel(groups, func(g int, m *Machine) {
		m.dropRefRows()
		x.collect(x.byGroup[g])
	})
	InParallel(groups, func(g int, _ *Machine) { x.byGroup[g].countForHidden() })
	for _, refs := range x.byGroup { // one at a time, because a chain of forks crosses groups
		x.dropHidden(refs)
	}
	InParallel(groups, func(g int, _ *Machine) { x.byGroup[g].store(now) })
	x.close()
}

func newReferenceSet(groups []*Machine, groupOf func(Name) int) referenceSet {
	var index *Index // for the groups that have none
	for _, m := range groups {
		index = cmp.Or(index, m.streams.index)
	}
	x := referenceSet{reconciliation: newReconciliation(groups, groupOf)}
	for _, m := range groups {
		refs := &references{group: m, rows: NewMachine(0), adding: make(chan struct{}, 1), hidden: NewMachine(0)}
		refs.rows.UseIndex(cmp.Or(m.streams.index, index))
		refs.hidden.UseIndex(refs.rows.streams.index)
		x.byGroup = append(x.byGroup, refs)
	}
	return x
}

// close releases the temporary machines. If one has failed, so have all groups, because any of them
// may lack references.
func (x referenceSet) close() {
	var err error
	for _, refs := range x.byGroup {
		err = cmp.Or(err, refs.rows.Err(), refs.hidden.Err())
		refs.rows.Release()
		refs.hidden.Release()
	}
	if err != nil {
		for _, m := range x.groups {
			m.streams.broken = err
		}
	}
}

// to returns the references to the sources in the group of a stream.
func (x referenceSet) to(source Name) *references { return x.byGroup[x.groupOf(source)] }

// collect hands the references of a group's forks to the groups of their sources, and notes the
// group's soft-deleted streams.
func (x referenceSet) collect(own *references) {
	m := own.group
	m.streams.eachRetained(func(s *state) bool {
		if s.deleted {
			own.setCount(s.name, 0)
		}
		return !s.isFork() || x.to(s.fork.Source).add(s.fork) == nil
	})
	// Keep a read error, which a later spill may hide by replacing the damaged table.
	m.streams.broken = m.Err()
}

// add may be called concurrently.
func (r *references) add(f *Fork) error {
	r.adding <- struct{}{}
	defer func() { <-r.adding }()
	r.rows.streams.insert(r.rows.newRefRow(f.Source, f.Ref))
	return r.rows.spillBatch()
}

// each calls visit for each reference, and done after the last one of each source.
func (r *references) each(visit func(source Name, ref string), done func(source Name)) {
	var current Name
	begun := false
	r.rows.streams.Scan(func(name Name, _ *state) bool {
		source, ref, _ := name.cutRefRow()
		if begun && source != current {
			done(current)
		}
		current, begun = source, true
		visit(source, ref)
		return true
	})
	if begun {
		done(current)
	}
	r.rows.streams.broken = r.rows.Err() // as in collect
}

// countForHidden sets the counts in r.hidden.
func (r *references) countForHidden() {
	n := 0
	countRef := func(Name, string) { n++ }
	saveCount := func(source Name) {
		if _, hidden := r.count(source); hidden {
			r.setCount(source, n)
		}
		n = 0
	}
	r.each(countRef, saveCount)
}

// count returns the number of references of a stream, if it is soft-deleted.
func (r *references) count(source Name) (n int, hidden bool) {
	s, ok := r.hidden.streams.Get(source)
	// Keep a read error, as in collect.
	r.hidden.streams.broken = r.hidden.Err()
	if !ok {
		return 0, false
	}
	return s.readExtra().refRows, true
}

func (r *references) setCount(source Name, n int) {
	m := r.hidden
	s, ok := m.streams.Get(source)
	if !ok {
		s = m.newEmpty(source)
		m.streams.insert(s)
	}
	m.mutable(s).editExtra().refRows = n
	_ = m.spillBatch() // referenceSet.close checks Err
}

// dropHidden removes a group's soft-deleted streams that no fork reads any more. A removed stream
// may itself be a fork, and may have been the last reader of a soft-deleted source. dropHidden then
// removes that source too, and so on along the chain.
func (x referenceSet) dropHidden(own *references) {
	m := own.group
	own.hidden.generation++
	counts := own.hidden.streams.frozen() // dropChain changes the original
	defer counts.refs.release()
	counts.Scan(func(name Name, count *state) bool {
		if count.refCount() > 0 {
			return true
		}
		if s, ok := m.streams.Get(name); ok {
			x.dropChain(m, m.mutable(s))
		}
		return m.Err() == nil
	})
	own.hidden.streams.broken = cmp.Or(counts.err(), own.hidden.Err()) // as in collect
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
	refs := x.to(f.Source)
	if row, ok := refs.rows.streams.Get(f.Source.refRow(f.Ref)); ok {
		refs.rows.streams.remove(row, refs.rows.generation, 0)
		_ = refs.rows.spillBatch() // referenceSet.close checks Err
	}
	if o := x.outlineOf(f); o == nil || !o.deleted {
		return nil, nil
	}
	n, _ := refs.count(f.Source)
	refs.setCount(f.Source, max(n-1, 0))
	if n != 1 {
		return nil, nil
	}
	m := refs.group
	s, ok := m.streams.Get(f.Source)
	if !ok {
		return nil, nil
	}
	return m, m.mutable(s)
}

// store gives the references to their sources, in the form that the group's feature version allows.
func (r *references) store(now int64) {
	m := r.group
	var inline []string
	rows := 0
	addRef := func(source Name, ref string) {
		if len(inline) < maxInlineRefs || !m.usesRefRows() {
			inline = append(inline, strings.Clone(ref))
			return
		}
		row := m.newRefRow(source, ref)
		row.touched = now // or else resumeAll would rewrite the whole index for it
		m.add(row)
		rows++
		_ = m.spillBatch() // the caller checks Err
	}
	saveSource := func(source Name) {
		if s, ok := m.streams.Get(source); ok {
			extra := m.mutable(s).editExtra()
			extra.refs, extra.refRows = inline, rows
		}
		inline, rows = nil, 0
		_ = m.spillBatch() // the caller checks Err
	}
	r.each(addRef, saveSource)
}
