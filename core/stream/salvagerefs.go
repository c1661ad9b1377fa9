package stream

import "slices"

// A damaged index may have lost a reference row, or the row's substitute may be from another moment
// than its source. The replay then cannot tell whether an OpRetain or OpRelease is a repetition.
//
// A restore rebuilds all references afterwards (rebuildrefs.go). Until then, a source's count of
// references only decides when the source is removed and its trimmed bytes are freed. So the replay
// keeps the count as an upper bound, and goes on applying the source's commands.

// absorbRefChange reports whether c retains or releases a reference whose state is unknown. The
// caller must then not apply c: absorbRefChange counts such an OpRetain as a new reference, and
// ignores such an OpRelease. The state of the source must be known.
func (v *Salvage) absorbRefChange(c *Command) bool {
	m := v.m
	if c.Op != OpRetain && c.Op != OpRelease || !m.usesRefRows() {
		return false
	}
	s, ok := m.incarnation(c.Name, c.ID)
	if !ok {
		return false
	}
	if first := s.readExtra().first; c.Op == OpRetain && v.overcount[s.id] > 0 {
		// The original may have freed the bytes up to here, and keeps the others for this fork.
		v.starts[storedFrom{s.id, first.Position}] = first.Records
	}
	name := c.Name.refRow(c.Ref)
	row, found := m.streams.Get(name)
	_, created := v.frozen[c.Name]
	switch {
	case s.readExtra().refRows == 0, slices.Contains(s.refs(), c.Ref), created && !found && !v.frozen[name]:
		// The source does not count this row, so an OpRelease must not find it.
		if found {
			m.remove(row)
		}
		v.frozen[name] = false
	case v.inDoubt(name, c.Index):
		v.frozen[name] = true
		v.overcount[s.id]++
		if c.Op == OpRetain {
			m.mutable(s).editExtra().refRows++
		}
		return true
	}
	if c.Op == OpRetain && v.overcount[s.id] > 0 && c.First.Position < s.readExtra().first.Position {
		// The original may have freed the trimmed bytes, and so refused c.
		v.overcount[s.id]++
	}
	return false
}

// followDiscards frees the trimmed bytes of a source if f, which may be nil, shows that the
// original had freed them: f has a range that starts at a trim point, and no flushed range ends
// there. Otherwise the replay would reject that range, and keep the objects that it replaces, which
// the original went on to delete.
//
// A compaction that starts before a trim point proves nothing. See salvagecompaction.go.
func (v *Salvage) followDiscards(f *Flush) {
	m := v.m
	if f == nil || f.Object <= m.lastObject {
		return
	}
	for _, r := range f.Ranges {
		if v.overcount[r.ID] == 0 {
			continue
		}
		s, ok := m.incarnation(r.Name, r.ID)
		if !ok {
			continue
		}
		first := s.readExtra().first
		records, trimmed := v.starts[storedFrom{r.ID, r.From}]
		if r.From == first.Position {
			records, trimmed = first.Records, true
		}
		divides := func(d Division) bool { return d.ID == r.ID && d.At.Position == r.From }
		if _, start := s.coldFrom(r.From); !trimmed || start >= r.From || slices.ContainsFunc(f.Divisions, divides) {
			continue
		}
		s = m.mutable(s)
		s.editExtra().first = Mark{r.From, records}
		m.discardTrimmed(s)
		m.trimCopy(s)
		s.extra.first = first
	}
}

// nameMayBeFree reports whether c creates a stream under the name of a deleted or expired source,
// which the replay keeps only for references that may not exist. The outcome of c is then unknown.
func (v *Salvage) nameMayBeFree(c *Command) bool {
	if c.Op != OpCreate && c.Op != OpImport || len(v.overcount) == 0 {
		return false
	}
	s, ok := v.m.streams.Get(c.Name)
	return ok && s.refCount() > 0 && s.refCount() <= v.overcount[s.id] && (s.deleted || s.expiredAt != 0 || s.expired(c.Now))
}
