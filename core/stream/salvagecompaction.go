package stream

import "slices"

// This file undoes a compaction that a Salvage has accepted, but that the original run of the log
// rejected. For example:
//
//  1. A stream has bytes 0 to 100 in object 1, and bytes 100 to 200 in object 2.
//  2. A compaction begins to copy both ranges into object 3. Meanwhile, a trim frees bytes 0 to 50.
//  3. The original rejects the OpFlush of object 3, because some of its bytes were freed. The
//     stream still refers to objects 1 and 2.
//  4. The replay has skipped the trim, or counts too many references to free the bytes. So it
//     accepts the OpFlush, and the stream refers to object 3. noteCompactions remembers the two
//     earlier ranges.
//  5. The original deletes the unused object 3, and logs an OpSweep. That command shows the replay
//     its mistake, and undoCompactions makes the stream refer to objects 1 and 2 again.

// compacted holds the flushed ranges that a compaction of unknown outcome replaces.
type compacted struct {
	name   Name
	id     uint64
	from   uint64      // start of the first range
	ranges []coldRange // not empty
}

// noteCompactions remembers the ranges that c is about to replace, if the original may have
// rejected it.
func (v *Salvage) noteCompactions(c *Command) {
	if c.Flush == nil || !v.m.awaitsRanges(c.Flush.Object) {
		return
	}
	object := c.Flush.Object
	for _, r := range c.Flush.Ranges {
		mayBeFreed := v.overcount[r.ID] != 0 || v.inDoubt(r.Name, c.Index)
		if !mayBeFreed {
			continue
		}
		if old, ok := v.replacedBy(r); ok {
			v.compacted[object] = append(v.compacted[object], old)
		}
	}
}

// replacedBy returns the flushed ranges that overlap r. It returns false if r is not part of a
// compaction, which moves only bytes that are already flushed.
func (v *Salvage) replacedBy(r FlushedRange) (compacted, bool) {
	s, ok := v.m.incarnation(r.Name, r.ID)
	if !ok {
		return compacted{}, false
	}
	alreadyFlushed := r.From < r.To && r.To <= s.flushed() && len(s.cold) > 0
	if !alreadyFlushed {
		return compacted{}, false
	}
	first, from := s.coldFrom(r.From)
	last, _ := s.coldFrom(r.To - 1)
	return compacted{name: r.Name, id: r.ID, from: from, ranges: slices.Clone(s.cold[first : last+1])}, true
}

// undoCompactions makes streams that refer to the swept objects refer to the earlier locations of
// the same bytes. If those are deleted too, the restore finds that out. Settle corrects the
// counters of the objects.
func (v *Salvage) undoCompactions(swept []uint64) {
	for _, object := range swept {
		for _, old := range v.compacted[object] {
			if s, ok := v.m.incarnation(old.name, old.id); ok {
				ranges := old.undo(s, object)
				v.m.mutable(s).cold = ranges
			}
		}
		delete(v.compacted, object)
	}
}

// undo returns the flushed ranges of s, with the earlier locations in place of those in object.
func (c compacted) undo(s *state, object uint64) []coldRange {
	var ranges []coldRange
	from := s.begin().Position
	for _, r := range s.cold {
		if r.object == object && c.covers(from, r.to) {
			ranges = append(ranges, c.earlierLocations(from, r)...)
		} else {
			ranges = append(ranges, r)
		}
		from = r.to
	}
	return ranges
}

// covers reports whether c has all bytes between two stream positions.
func (c compacted) covers(from, to uint64) bool {
	return c.from <= from && to <= c.ranges[len(c.ranges)-1].to
}

// earlierLocations returns where the bytes of the range r, which starts at from, were before the
// compaction. A trim or a division may have moved the ends of r since then, so the first and last
// locations are cut to fit.
//
// In the example above, suppose that r now has only bytes 30 to 150. The result is bytes 30 to 100
// in object 1, at an offset that is 30 higher than before, and bytes 100 to 150 in object 2.
func (c compacted) earlierLocations(from uint64, r coldRange) []coldRange {
	var locations []coldRange
	start := c.from // of old
	for _, old := range c.ranges {
		overlaps := from < old.to && start < r.to
		if overlaps {
			if start < from {
				old.offset += from - start
			}
			if old.to > r.to {
				old.to, old.records = r.to, r.records
			}
			locations = append(locations, old)
		}
		start = old.to
	}
	return locations
}
