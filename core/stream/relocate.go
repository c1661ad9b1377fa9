package stream

import "slices"

// Relocation says that a restore has stored a part of one flushed range in another object of the
// stream's group.
type Relocation struct {
	FlushedRange
	Object uint64
	// Records counts the records that end in the part. If the stream counts records, the part must
	// begin or end with the range.
	Records uint64
}

// Relocate records the new locations of bytes in the reconciled groups of a restore. moves is
// indexed by group, and size returns that of a new object. Check Err of each group afterwards.
func Relocate(groups []*Machine, moves [][]Relocation, size func(group int, object uint64) int64) {
	InParallel(groups, func(g int, m *Machine) {
		for _, r := range moves[g] {
			if s, ok := m.incarnation(r.Name, r.ID); ok {
				m.mutable(s).relocate(r)
			}
			_ = m.spillBatch() // the caller checks Err
		}
		known := copyTree(&m.objects)
		m.shared = nil
		m.recountObjects(func(id uint64) int64 {
			if o, ok := tree(&known).Get(id); ok {
				return o.size
			}
			return size(g, id)
		})
	})
	rebuildShared(groups)
	InParallel(groups, func(_ int, m *Machine) { m.settleTotals() })
}

func (s *state) relocate(r Relocation) {
	i, start := s.coldFrom(r.From)
	old, before := s.cold[i], s.begin().Records
	if i > 0 {
		before = s.cold[i-1].records
	}
	if !s.counted {
		r.Records = 0
	}
	var parts []coldRange
	if start < r.From {
		before = old.records - r.Records
		parts = append(parts, coldRange{r.From, old.object, old.offset, before})
	}
	parts = append(parts, coldRange{r.To, r.Object, r.Offset, before + r.Records})
	if r.To < old.to {
		parts = append(parts, coldRange{old.to, old.object, old.offset + r.To - start, old.records})
	}
	s.cold = slices.Concat(s.cold[:i], parts, s.cold[i+1:])
}
