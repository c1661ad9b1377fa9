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
	_, sourceReplayed := v.frozen[c.Name] // the source is known, so the replay has created it
	hasNoRows := s.readExtra().refRows == 0
	isInline := slices.Contains(s.refs(), c.Ref)
	neverAdded := sourceReplayed && !found && !v.frozen[name]
	switch {
	case hasNoRows, isInline, neverAdded:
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

// followDiscards is called before the flush f, which may be nil. It frees the trimmed bytes of a
// source if f shows that the original run had freed them.
//
// For example, a source has flushed bytes 0 to 100, and is trimmed at 40. The original run frees
// bytes 0 to 40 when the last fork is released, and later compacts the range from 40. The replay
// counts too many references, so it still stores 0 to 100 as one range. It would reject the
// compaction, and keep the replaced objects, which the original run went on to delete. So a range
// that starts at a trim point, where no flushed range ends, frees the bytes before it.
//
// A compaction that starts before a trim point proves nothing. See salvagecompaction.go.
func (v *Salvage) followDiscards(f *Flush) {
	m := v.m
	if f == nil || !m.awaitsRanges(f.Object) {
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
		_, storedStart := s.coldFrom(r.From)
		startsInsideRange := storedStart < r.From
		divides := func(d Division) bool { return d.ID == r.ID && d.At.Position == r.From }
		if !trimmed || !startsInsideRange || slices.ContainsFunc(f.Divisions, divides) {
			continue
		}
		// The source may have been trimmed further since. Free only the bytes before r.From, by
		// moving the trim point there for a moment.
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
	if !ok {
		return false
	}
	mayHaveNoRefs := s.refCount() > 0 && s.refCount() <= v.overcount[s.id]
	return mayHaveNoRefs && (s.deleted || s.expiredAt != 0 || s.expired(c.Now))
}
