package stream

import (
	"slices"
	"strings"

	"ursula/core/base/feature"
)

// A source has one reference for each fork that reads it (fork.go). The first few are inline: they
// are in its entry. From feature.ReferenceRows on, each further one is a reference row: an empty
// internal stream whose name has the source's name and the reference. The source's entry only
// counts its rows, so no command needs the references of other forks.
//
// A row has the slot of its source, so the two split and are checkpointed together. A source is
// never removed while it has references, so a new stream of the same name finds no rows.

const (
	// maxInlineRefs is a rule of the state machine, as is movedRefs.
	maxInlineRefs = 2
	// movedRefs is how many surplus inline references one OpRetain or OpRelease turns into rows. An
	// entry from an earlier feature version may have millions, which would not fit into the cache.
	movedRefs = 64
)

// refs returns the inline references. The caller must not modify the result.
func (s *state) refs() []string { return s.readExtra().refs }

// refCount returns the number of forks that hold a reference to this stream.
func (s *state) refCount() int {
	if s.extra == nil {
		return 0
	}
	return len(s.extra.refs) + s.extra.refRows
}

func (m *Machine) usesRefRows() bool { return m.featureVersion >= feature.ReferenceRows }

func (m *Machine) hasRef(s *state, ref string) bool {
	_, ok := m.refRow(s, ref)
	return ok || slices.Contains(s.refs(), ref)
}

func (m *Machine) refRow(s *state, ref string) (*state, bool) {
	if s.readExtra().refRows == 0 {
		return nil, false
	}
	return m.streams.Get(s.name.refRow(ref))
}

// addRef gives s, which must be modifiable, a reference that it does not have.
func (m *Machine) addRef(s *state, ref string) {
	extra := s.editExtra()
	extra.refs = append(extra.refs, strings.Clone(ref))
	m.moveRefs(s)
}

// removeRef removes a reference from s, which must be modifiable, if it has that reference.
func (m *Machine) removeRef(s *state, ref string) {
	extra := s.editExtra()
	if row, ok := m.refRow(s, ref); ok {
		m.remove(row)
		extra.refRows--
	} else {
		extra.refs = slices.DeleteFunc(extra.refs, func(other string) bool { return other == ref })
	}
	m.moveRefs(s)
}

// moveRefs turns the last of the surplus inline references into rows.
func (m *Machine) moveRefs(s *state) {
	extra := s.extra
	if !m.usesRefRows() || len(extra.refs) <= maxInlineRefs {
		return
	}
	kept := max(maxInlineRefs, len(extra.refs)-movedRefs)
	for _, ref := range extra.refs[kept:] {
		m.add(m.newRefRow(s.name, ref))
		extra.refRows++
	}
	extra.refs = slices.Delete(extra.refs, kept, len(extra.refs))
}

// newRefRow returns a reference row. It has no incarnation, because no command names it.
func (m *Machine) newRefRow(source Name, ref string) *state {
	return m.newEmpty(source.refRow(ref))
}

func (m *Machine) newEmpty(name Name) *state {
	return &state{generation: m.generation, name: name, media: m.local.media.of(""), expiry: Forever()}
}

// neededRefRow returns the name of the row that c may look up, or "". It does not read the index.
func (m *Machine) neededRefRow(c *Command) Name {
	if c.Op != OpRetain && c.Op != OpRelease || !m.usesRefRows() {
		return ""
	}
	if s, cached := tree(&m.streams.cache).Get(c.Name); cached && s.readExtra().refRows == 0 {
		return ""
	}
	return c.Name.refRow(c.Ref)
}

// scannedRefRows is how many adjacent rows a listing reads before it seeks past the others. A seek
// reads a block of each table, and so costs more than a few rows.
const scannedRefRows = 16

// withoutRefRows calls ascend, and passes on to visit all entries but reference rows and their
// tombstones. Its work does not grow with the number of rows that a source has.
func withoutRefRows(ascend func(Name, func(*state) bool), startName Name, visit func(*state) bool) {
	for seek := true; seek; {
		seek = false
		rows := 0
		ascend(startName, func(s *state) bool {
			if !s.name.isRefRow() {
				rows = 0
				return visit(s)
			}
			if rows++; rows == scannedRefRows {
				startName, seek = s.name.pastRefRows(), true
			}
			return !seek
		})
	}
}

// ascendStreams is like ascend, but visits no reference rows.
func (t *streamSet) ascendStreams(startName Name, visit func(*state) bool) {
	withoutRefRows(func(from Name, visit func(*state) bool) { t.ascend(from, 0, visit) }, startName, visit)
}
