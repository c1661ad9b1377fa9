package stream

import "slices"

// The original rejects a compaction if trimmed bytes were freed while the object was being written.
// The replay may still have those bytes, because it has skipped the trim or counts too many
// references. It then accepts the compaction, although the original went on to delete its object.
// The OpSweep of that object shows the mistake.

// compacted holds the flushed ranges that a compaction of unknown outcome replaces.
type compacted struct {
	name   Name
	id     uint64
	from   uint64 // start of the first range
	ranges []coldRange
}

// noteCompactions remembers the ranges that c is about to replace, if the original may have
// rejected it.
func (v *Salvage) noteCompactions(c *Command) {
	if c.Flush == nil || c.Flush.Object <= v.m.lastObject {
		return
	}
	for _, r := range c.Flush.Ranges {
		if v.overcount[r.ID] == 0 && !v.inDoubt(r.Name, c.Index) {
			continue
		}
		if s, ok := v.m.incarnation(r.Name, r.ID); ok && r.From < r.To && r.To <= s.flushed() && len(s.cold) > 0 {
			first, from := s.coldFrom(r.From)
			last, _ := s.coldFrom(r.To - 1)
			old := compacted{r.Name, r.ID, from, slices.Clone(s.cold[first : last+1])}
			v.compacted[c.Flush.Object] = append(v.compacted[c.Flush.Object], old)
		}
	}
}

// undoCompactions makes streams that refer to the swept objects refer to the earlier locations of
// the same bytes. If those are deleted too, the restore finds that out. Settle corrects the
// counters of the objects.
func (v *Salvage) undoCompactions(swept []uint64) {
	for _, object := range swept {
		for _, old := range v.compacted[object] {
			s, ok := v.m.incarnation(old.name, old.id)
			if !ok {
				continue
			}
			var ranges []coldRange
			from := s.begin().Position
			for _, r := range s.cold {
				if r.object == object && old.from <= from && r.to <= old.ranges[len(old.ranges)-1].to {
					ranges = old.appendPart(ranges, from, r)
				} else {
					ranges = append(ranges, r)
				}
				from = r.to
			}
			v.m.mutable(s).cold = ranges
		}
		delete(v.compacted, object)
	}
}

// appendPart appends the earlier locations of the range r, which starts at from. A trim or a
// division may have moved its ends since the compaction.
func (c compacted) appendPart(ranges []coldRange, from uint64, r coldRange) []coldRange {
	start := c.from
	for _, old := range c.ranges {
		if from < old.to && start < r.to {
			old.offset += max(from, start) - start
			if old.to > r.to {
				old.to, old.records = r.to, r.records
			}
			ranges = append(ranges, old)
		}
		start = old.to
	}
	return ranges
}
