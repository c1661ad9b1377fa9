// Package compaction decides which flushed ranges of a group's streams are copied into a new cold object.
//
// It merges small objects and joins adjacent ranges of a stream. Bytes are copied only into an object or range that is
// much larger than their old one, or that has reached the target size. So the number of copies is logarithmic in the
// number of pieces: data written in a hundred pieces is uploaded at most three times.
//
// The package does not access the object store and keeps no state between plans, so any leader can continue where the
// previous one stopped.
package compaction

import (
	"cmp"
	"maps"
	"slices"

	"ursula/core/stream"
)

// Limits of one new object.
const (
	maxBytes  = 64 << 20 // stream bytes
	maxPlaces = 1 << 20  // approximate size, in bytes, of the command that records its ranges
)

// View is a group's state at one moment.
type View interface {
	// EachObject visits the objects in which streams have ranges.
	EachObject(visit func(object uint64, live stream.Live))
	// EachFlushedTo calls visit, in name order, for every stream with ranges in the given objects, and possibly for
	// others, until visit returns false. The stream is valid only during the call.
	EachFlushedTo(objects map[uint64]bool, visit func(*stream.Flushed) bool)
	// EachFragmented is like EachFlushedTo for the streams with more than stream.FewRanges ranges, in any order.
	EachFragmented(visit func(*stream.Flushed) bool)
}

// Copy describes adjacent ranges of a stream that are copied into a single range.
type Copy struct {
	Name   stream.Name
	ID     uint64
	From   uint64
	Places []stream.Extent
}

// To is where the range ends.
func (c *Copy) To() uint64 { return c.Places[len(c.Places)-1].To }

// Marks identifies the objects that a plan must treat specially.
type Marks struct {
	Stale      map[uint64]bool // objects that must be emptied, whatever their size
	Unreadable map[uint64]bool // objects that are damaged or missing, and are skipped

	// Size returns an object's uncompressed size. If it is set, objects that are mostly dead are emptied even if they
	// are not marked stale.
	Size func(object uint64) int64
}

// Plan returns the copies for the next object, sorted by name, or none if nothing needs compaction. In order of
// priority, it empties stale objects, sparse objects and small objects, and then joins the ranges of fragmented
// streams. now is in Unix milliseconds.
func Plan(v View, now int64, marks Marks) []Copy {
	objects := measure(v, marks.Unreadable)
	if chosen := chooseFitting(objects, marks.Stale); len(chosen) > 0 {
		return planEmptying(v, chosen)
	}
	if chosen := chooseFitting(objects, sparse(objects, marks.Size)); len(chosen) > 0 {
		return planEmptying(v, chosen)
	}
	if chosen := small(objects); len(chosen) > 0 {
		return planEmptying(v, chosen)
	}
	return planJoins(v, now, marks.Unreadable)
}

// plan collects copies until an object is full.
type plan struct {
	copies        []Copy
	bytes, places int
}

// add adds places[first:last] of a stream, and reports whether there is room for more.
func (p *plan) add(s *stream.Flushed, first, last int) bool {
	from := start(s, first)
	size := int(s.Places[last-1].To - from)
	if len(p.copies) > 0 && p.bytes+size > maxBytes {
		return false
	}
	p.bytes += size
	p.places += placeSize(s)
	p.copies = append(p.copies, Copy{s.Name, s.ID, from, append([]stream.Extent(nil), s.Places[first:last]...)})
	return p.bytes < maxBytes && p.places < maxPlaces
}

// placeSize estimates the bytes that one range of a stream takes in a flush command.
func placeSize(s *stream.Flushed) int { return len(s.Name) + placeOverhead }

const placeOverhead = 32

// start returns the stream offset at which s.Places[place] begins.
func start(s *stream.Flushed, place int) uint64 {
	if place == 0 {
		return s.From
	}
	return s.Places[place-1].To
}

// growth is the minimum factor by which a copy enlarges the object or range that holds a byte. It keeps the number of
// copies logarithmic in the number of pieces.
const growth = 12

// usage is the live content of an object: its stream bytes, and the estimated size of its ranges in a command.
type usage struct {
	object        uint64
	bytes, places int
}

// full reports whether an object is large enough not to be merged.
func (w usage) full() bool { return w.bytes >= maxBytes/8 || w.places >= maxPlaces/2 }

// measure returns the usage of each readable object that has live ranges.
func measure(v View, unreadable map[uint64]bool) map[uint64]usage {
	all := make(map[uint64]usage)
	v.EachObject(func(object uint64, live stream.Live) {
		if !unreadable[object] {
			all[object] = usage{object, int(live.Bytes), int(live.Names) + live.Ranges*placeOverhead}
		}
	})
	return all
}

// chooseFitting returns as many of the stale objects as fit into one new object.
func chooseFitting(objects map[uint64]usage, stale map[uint64]bool) map[uint64]bool {
	chosen, bytes := map[uint64]bool{}, 0
	for object := range stale {
		w, ok := objects[object]
		if ok && (bytes == 0 || bytes+w.bytes <= maxBytes) {
			chosen[object] = true
			bytes += w.bytes
		}
	}
	return chosen
}

// sparse returns the objects of at least 1 MiB that are less than a quarter live. Emptying one frees at least three
// times the bytes that it copies. usage.places approximates the size of the index, so that a new copy is never sparse
// itself.
func sparse(objects map[uint64]usage, size func(object uint64) int64) map[uint64]bool {
	found := map[uint64]bool{}
	if size == nil {
		return found
	}
	for object, w := range objects {
		if n := size(object); n >= 1<<20 && 4*int64(w.bytes+w.places) < n {
			found[object] = true
		}
	}
	return found
}

// small chooses small objects that together make a full one, or one that is much larger than each
// of them.
func small(objects map[uint64]usage) map[uint64]bool {
	all := slices.SortedFunc(maps.Values(objects), func(a, b usage) int {
		return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.object, b.object))
	})
	all = slices.DeleteFunc(all, usage.full)
	enough, bytes := 0, 0
	for i, w := range all {
		if bytes+w.bytes > maxBytes {
			enough = i
			break
		}
		if bytes += w.bytes; bytes >= growth*w.bytes {
			enough = i + 1
		}
	}
	chosen := map[uint64]bool{}
	for _, w := range all[:enough] {
		chosen[w.object] = true
	}
	return chosen
}

// planEmptying plans copies of the live ranges in the given objects, until the new object is full.
func planEmptying(v View, objects map[uint64]bool) []Copy {
	var p plan
	v.EachFlushedTo(objects, func(s *stream.Flushed) bool {
		for first := 0; first < len(s.Places); first++ {
			last := first
			for last < len(s.Places) && objects[s.Places[last].Object] {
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
	oneRead  = 8 << 20          // bytes that a reader gets with one request
	fewReads = stream.FewRanges // target number of ranges of an idle stream, plus one per oneRead bytes
)

// planJoins plans copies that join the ranges of fragmented streams.
func planJoins(v View, now int64, unreadable map[uint64]bool) []Copy {
	var p plan
	v.EachFragmented(func(s *stream.Flushed) bool {
		for _, r := range runs(s, idle(s, now), unreadable) {
			if !p.add(s, r.first, r.last) {
				return false
			}
		}
		return true
	})
	slices.SortStableFunc(p.copies, func(a, b Copy) int { return cmp.Compare(a.Name, b.Name) })
	return p.copies
}

// idle reports whether a stream has been unused for an hour, and for a quarter of the time that it was active.
func idle(s *stream.Flushed, now int64) bool {
	const hour = 3600_000
	return now-s.Touched > max(hour, (s.Touched-s.Created)/4)
}

// run is places[first:last] of a stream.
type run struct {
	first, last int
	bytes       uint64
}

// runs returns the runs of a stream's ranges that should each be joined into one range.
func runs(s *stream.Flushed, idle bool, unreadable map[uint64]bool) []run {
	all := make([]run, len(s.Places))
	total := uint64(0)
	for i, p := range s.Places {
		all[i] = run{i, i + 1, p.To - start(s, i)}
		total += all[i].bytes
		if unreadable[p.Object] {
			all[i].bytes = maxBytes // too large to be joined with a neighbour
		}
	}
	for limit := uint64(1); limit < oneRead; limit *= 2 {
		all = join(all, limit)
	}
	if most := fewReads + int(total/oneRead); idle {
		for len(all) > most {
			if !joinSmallest(&all) {
				break
			}
		}
	}
	var more []run
	for _, r := range all {
		if r.last-r.first > 1 {
			more = append(more, r)
		}
	}
	return more
}

// join merges adjacent runs of at most limit bytes each, if together they have at least growth times limit bytes.
func join(all []run, limit uint64) (joined []run) {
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
		j = max(j, i+1)
		joined = append(joined, all[i:j]...)
		i = j
	}
	return joined
}

// joinSmallest joins the two adjacent runs that are the smallest together.
func joinSmallest(all *[]run) bool {
	best, least := -1, uint64(maxBytes)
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
