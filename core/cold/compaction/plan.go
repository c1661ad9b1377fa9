// Package compaction decides which flushed ranges of a group's streams are copied into a new cold
// object.
//
// It merges small objects, and joins adjacent ranges of a stream. To avoid copying the same bytes
// often, it waits until the new object or range would be much larger than the old ones, or would
// reach the target size. Each copy thus moves a byte into a much larger object or range, so the
// byte is copied only a logarithmic number of times. For example, take a stream that was flushed in
// a hundred parts: each of its bytes is uploaded at most three times.
//
// The package does not access the object store and keeps no state between plans, so any leader can
// continue where the previous one stopped. A long stream takes thousands of plans, so a plan only
// passes over the objects and ranges, and searches no more of them than it needs to fill an object.
package compaction

import (
	"cmp"
	"iter"
	"slices"

	"ursula/core/stream"
)

// Limits of one new object.
const (
	MaxBytes = 64 << 20 // stream bytes, if there is memory for them
	// maxExtentBytes is the approximate size, in bytes, of the flush command that records the
	// object's ranges.
	maxExtentBytes = 1 << 20
)

// View is a group's state at one moment.
type View interface {
	// EachObject visits the objects in which streams have ranges.
	EachObject(visit func(object uint64, live stream.Live))
	// EachFlushedTo calls visit, in name order, for every stream with ranges in the given objects.
	// It may visit other streams too. It stops when visit returns false. visit must not retain its
	// argument.
	EachFlushedTo(objects map[uint64]bool, visit func(*stream.Flushed) bool)
	// EachFragmented is like EachFlushedTo, but visits the streams that have more than
	// stream.FewRanges ranges. The order of the streams is unspecified.
	EachFragmented(visit func(*stream.Flushed) bool)
}

// Copy is one item of a compaction plan. It takes one or more adjacent flushed ranges of a stream
// (Extents), and writes their bytes to the new object as a single range.
type Copy struct {
	Name    stream.Name
	ID      uint64
	From    uint64
	Extents []stream.Extent
}

// To returns the position in the stream at which the copied range ends.
func (c *Copy) To() uint64 { return c.Extents[len(c.Extents)-1].To }

// Marks identifies the objects that a plan must treat specially.
type Marks struct {
	// Stale holds the objects with deleted bytes, whose live ranges must be copied out regardless
	// of size.
	Stale      map[uint64]bool
	Unreadable map[uint64]bool // objects that are damaged or missing, and are skipped

	// Size returns an object's uncompressed size. Plan uses it to find objects that consist mostly
	// of unreferenced bytes, and copies the live ranges out of those even if they are not in Stale.
	// If Size is nil, Plan does not look for such objects. If it looks, it asks for all readable
	// objects even once it is full, so a cache may forget the sizes that a plan has not asked for.
	Size func(object uint64) int64
}

// Plan decides which ranges the next compaction copies into a new object. It returns the copies
// sorted by stream name, or none if nothing needs compaction. The argument now is in Unix
// milliseconds. The new object has at most maxBytes stream bytes, unless the live bytes of a single
// old one are more.
//
// Plan takes the first of these kinds of work that it finds:
//  1. Copy the live ranges out of stale objects, which hold deleted bytes.
//  2. Copy the live ranges out of sparse objects, which consist mostly of unreferenced bytes.
//  3. Merge small objects.
//  4. Join adjacent ranges of streams that are stored in many small ranges.
func Plan(v View, now int64, marks Marks, maxBytes int) []Copy {
	objects := measure(v, marks.Unreadable)
	if chosen := chooseFitting(objects, marks.stale, maxBytes); len(chosen) > 0 {
		return planEmptying(v, chosen, maxBytes)
	}
	if chosen := chooseFitting(objects, marks.sparse, maxBytes); len(chosen) > 0 {
		return planEmptying(v, chosen, maxBytes)
	}
	if chosen := small(objects, maxBytes); len(chosen) > 0 {
		return planEmptying(v, chosen, maxBytes)
	}
	return planJoins(v, now, marks.Unreadable, maxBytes)
}

// plan collects the copies for one new object. It tracks two sizes, and is full when either reaches
// its limit:
//   - bytes counts the stream bytes to copy. Its limit is maxBytes.
//   - extentBytes estimates the size of the flush command that will record the new locations. Its
//     limit is maxExtentBytes.
type plan struct {
	copies             []Copy
	bytes, extentBytes int
	maxBytes           int
}

// add adds a Copy that joins the ranges s.Extents[first:last] into one. It returns false if the
// caller must stop adding, which happens in two cases:
//   - The Copy was added, and the plan is now full.
//   - The Copy was not added, because the plan would exceed maxBytes. An empty plan accepts a Copy
//     of any size.
func (p *plan) add(s *stream.Flushed, first, last int) bool {
	from := start(s, first)
	size := int(s.Extents[last-1].To - from)
	if len(p.copies) > 0 && p.bytes+size > p.maxBytes {
		return false
	}
	p.bytes += size
	p.extentBytes += extentSize(s)
	p.copies = append(p.copies, Copy{s.Name, s.ID, from, append([]stream.Extent(nil), s.Extents[first:last]...)})
	return p.bytes < p.maxBytes && p.extentBytes < maxExtentBytes
}

// extentSize estimates how many bytes a flush command needs to record the location of one range of
// the given stream.
func extentSize(s *stream.Flushed) int { return len(s.Name) + extentOverhead }

const extentOverhead = 32

// start returns the position in the stream at which its i-th extent begins.
func start(s *stream.Flushed, i int) uint64 {
	if i == 0 {
		return s.From
	}
	return s.Extents[i-1].To
}

// growth limits how often compaction copies the same bytes. Small objects or ranges are merged when
// the result is at least this many times as large as each input. Each merge thus multiplies the
// size, so a byte is copied only a logarithmic number of times.
const growth = 12

// usage describes the live part of an object: the ranges that streams still reference. It has two
// sizes, in bytes:
//   - bytes is the total length of those ranges.
//   - extentBytes estimates how much space it takes to list those ranges in a flush command.
type usage struct {
	object             uint64
	bytes, extentBytes int
}

// full reports whether an object has so many live bytes or ranges that merging it with others is
// not worthwhile.
func (w usage) full(maxBytes int) bool {
	return w.bytes >= maxBytes/8 || w.extentBytes >= maxExtentBytes/2
}

// usages calls visit with the usage of each of some objects.
type usages func(visit func(usage))

// measure returns the usage of each readable object that has live ranges.
func measure(v View, unreadable map[uint64]bool) usages {
	return func(visit func(usage)) {
		v.EachObject(func(object uint64, live stream.Live) {
			if !unreadable[object] {
				visit(usage{object, int(live.Bytes), int(live.Names) + live.Ranges*extentOverhead})
			}
		})
	}
}

// chooseFitting chooses objects whose live bytes and ranges together fit into one new object. The
// candidates are either the stale objects or the sparse ones. If any candidate has live bytes, at
// least one is chosen, even if it is too large to fit.
//
// With more ranges than fit, a plan would look for all of them, copy a few out of each object, and
// empty none.
func chooseFitting(objects usages, candidate func(usage) bool, maxBytes int) map[uint64]bool {
	chosen, bytes, extentBytes := map[uint64]bool{}, 0, 0
	objects(func(w usage) {
		if candidate(w) && (bytes == 0 || bytes+w.bytes <= maxBytes && extentBytes+w.extentBytes <= maxExtentBytes) {
			chosen[w.object] = true
			bytes += w.bytes
			extentBytes += w.extentBytes
		}
	})
	return chosen
}

func (m Marks) stale(w usage) bool { return m.Stale[w.object] }

// sparse reports whether an object consists mostly of bytes that no stream references. An object is
// sparse if it has at least 1 MiB, and less than a quarter of it is live (still referenced).
// Compacting such an object frees at least three times as many bytes as it copies.
//
// The bytes of the object's own index count as live too. If they did not, an object with a large
// index could look sparse right after compaction, and be compacted again. The index's exact size is
// not known here, so usage.extentBytes, the estimated size of a list of the live ranges, stands in
// for it.
func (m Marks) sparse(w usage) bool {
	if m.Size == nil {
		return false
	}
	n := m.Size(w.object)
	return n >= 1<<20 && 4*int64(w.bytes+w.extentBytes) < n
}

// small chooses small objects to merge into one new object. To avoid copying the same bytes often,
// it chooses none unless one of these holds:
//   - The chosen objects together fill the new object.
//   - The new object is at least 12 times (the constant growth) as large as each chosen object.
//
// Once the latter holds, it adds no objects to those that have more ranges than fit. It cannot stop
// sooner: the objects may have the same streams, whose ranges are then joined, and the result would
// be small and be copied again.
func small(objects usages, maxBytes int) map[uint64]bool {
	all := smallest(objects, maxBytes)
	enough, bytes, extentBytes := 0, 0, 0
	for i, w := range all {
		if bytes+w.bytes > maxBytes {
			enough = i
			break
		}
		bytes += w.bytes
		extentBytes += w.extentBytes
		if bytes >= growth*w.bytes {
			enough = i + 1
			if extentBytes >= maxExtentBytes {
				break
			}
		}
	}
	chosen := map[uint64]bool{}
	for _, w := range all[:enough] {
		chosen[w.object] = true
	}
	return chosen
}

// smallest returns the smallest objects that are not full, in ascending order of their live bytes,
// up to the first that does not fit into maxBytes beside the others.
func smallest(objects usages, maxBytes int) (found []usage) {
	const batch = 256
	order := func(a, b usage) int { return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.object, b.object)) }
	sorted, last := 0, usage{bytes: maxBytes}
	prune := func() {
		slices.SortFunc(found, order)
		bytes := 0
		for i, w := range found {
			if bytes += w.bytes; bytes > maxBytes {
				found, last = found[:i+1], w
				break
			}
		}
		sorted = len(found)
	}
	objects(func(w usage) {
		if !w.full(maxBytes) && order(w, last) < 0 {
			if found = append(found, w); len(found) > 2*sorted+batch {
				prune()
			}
		}
	})
	prune()
	return found
}

// planEmptying plans copies of the live ranges in the given objects, until the new object is full.
func planEmptying(v View, objects map[uint64]bool, maxBytes int) []Copy {
	p := plan{maxBytes: maxBytes}
	v.EachFlushedTo(objects, func(s *stream.Flushed) bool {
		for first := 0; first < len(s.Extents); first++ {
			last := first
			for last < len(s.Extents) && objects[s.Extents[last].Object] {
				last++
			}
			if last > first && !p.add(s, first, last) {
				return false
			}
			first = last
		}
		return true
	})
	return p.copies
}

const (
	oneRead = 8 << 20 // bytes that a reader gets with one request
	// fewReads is how many ranges a long-unused stream (see idle) may keep, plus one per oneRead
	// bytes.
	fewReads = stream.FewRanges
)

// planJoins plans copies for streams that are stored in many small ranges. Each copy joins adjacent
// ranges into one, so that reading the stream takes fewer requests.
func planJoins(v View, now int64, unreadable map[uint64]bool, maxBytes int) []Copy {
	p := plan{maxBytes: maxBytes}
	v.EachFragmented(func(s *stream.Flushed) bool {
		for r := range runs(s, idle(s, now), unreadable, uint64(maxBytes)) {
			if !p.add(s, r.first, r.last) {
				return false
			}
		}
		return true
	})
	slices.SortStableFunc(p.copies, func(a, b Copy) int { return cmp.Compare(a.Name, b.Name) })
	return p.copies
}

// idle reports whether a stream has been unused for so long that it is unlikely to be used again
// soon. Joining its small ranges is then worthwhile. (This differs from the "idle stream" of other
// packages, which is any stream whose bytes are all flushed.) The time since the stream's last use
// must exceed both:
//   - one hour;
//   - a quarter of the time between the stream's creation and its last use.
func idle(s *stream.Flushed, now int64) bool {
	const hour = 3600_000
	return now-s.Touched > max(hour, (s.Touched-s.Created)/4)
}

// run is a sequence of adjacent flushed ranges of one stream, which may be joined into one range.
// For a stream s, these are s.Extents[first:last].
type run struct {
	first, last int
	bytes       uint64
}

// window is the number of adjacent runs among which joinSmallest searches.
const window = 256

// runs yields the sequences of adjacent ranges of a stream that are worth joining, each into one
// range.
//
// If an idle stream has too many runs, they are joined one window at a time, and only until that
// window has one run for each oneRead bytes. A full plan thus leaves the later windows unsearched.
func runs(s *stream.Flushed, idle bool, unreadable map[uint64]bool, maxBytes uint64) iter.Seq[run] {
	return func(yield func(run) bool) {
		all, least := make([]run, len(s.Extents)), maxBytes
		for i, p := range s.Extents {
			all[i] = run{i, i + 1, p.To - start(s, i)}
			if unreadable[p.Object] {
				all[i].bytes = maxBytes // too large to be joined with a neighbour
			}
			least = min(least, all[i].bytes)
		}
		for limit := uint64(1); limit < oneRead; limit *= 2 {
			if limit >= least {
				all = join(all, limit, maxBytes)
			}
		}
		excess := 0
		if idle {
			excess = len(all) - fewReads - fullReads(s, 0, len(s.Extents))
		}
		for part := range slices.Chunk(all, window) {
			most := fullReads(s, part[0].first, part[len(part)-1].last)
			for excess > 0 && len(part) > most && joinSmallest(&part, maxBytes) {
				excess--
			}
			for _, r := range part {
				if r.last-r.first > 1 && !yield(r) {
					return
				}
			}
		}
	}
}

// fullReads returns how many times oneRead bytes the ranges s.Extents[first:last] have.
func fullReads(s *stream.Flushed, first, last int) int {
	return int((start(s, last) - start(s, first)) / oneRead)
}

// join merges adjacent small runs, and returns all runs, merged or not. A run is small if it has at
// most limit bytes. To avoid copying the same bytes often, join merges a sequence of small runs
// only if together they have at least growth*limit bytes. The result overwrites all.
func join(all []run, limit, maxBytes uint64) []run {
	joined := all[:0]
	for i := 0; i < len(all); {
		sum, j := uint64(0), i
		for j < len(all) && all[j].bytes <= limit && sum+all[j].bytes <= maxBytes {
			sum += all[j].bytes
			j++
		}
		if sum >= growth*limit {
			joined = append(joined, run{all[i].first, all[j-1].last, sum})
			i = j
			continue
		}
		for j = max(j, i+1); i < j; i++ {
			joined = append(joined, all[i])
		}
	}
	return joined
}

// joinSmallest joins the two adjacent runs with the smallest combined size, and reports whether it
// did. It does nothing if that size would be maxBytes or more.
func joinSmallest(all *[]run, maxBytes uint64) bool {
	best, least := -1, maxBytes
	for i := 1; i < len(*all); i++ {
		if sum := (*all)[i-1].bytes + (*all)[i].bytes; sum < least {
			best, least = i, sum
		}
	}
	if best < 0 {
		return false
	}
	a := *all
	a[best-1] = run{a[best-1].first, a[best].last, least}
	*all = append(a[:best], a[best+1:]...)
	return true
}
