// Package compaction decides which flushed ranges of a group's streams get another place, in a new
// cold object.
//
// Small objects become large ones, and the ranges of a stream come together. Bytes are copied only to
// an object, or a range, that is much larger than the one they were in, or as large as it should be.
// So they are copied the more often the more pieces there were, but only by the logarithm of that:
// written in a hundred pieces, they are uploaded three times at most.
//
// The package does not know the object store, and keeps nothing between two plans: any leader continues
// where the one before it stopped.
package compaction

import (
	"cmp"
	"maps"
	"slices"

	"ursula/core/stream"
)

// The bounds of one object that is made.
const (
	maxBytes  = 64 << 20 // of streams in it
	maxPlaces = 1 << 20  // about the size of the command that records its ranges
)

// View is a group's state at one moment.
type View interface {
	// EachObject visits the objects in which streams have ranges.
	EachObject(visit func(object uint64, live stream.Live))
	// EachFlushedTo calls visit with at least the streams that have ranges in some objects, in the order of their names, until it
	// returns false. A stream is valid until visit returns.
	EachFlushedTo(objects map[uint64]bool, visit func(*stream.Flushed) bool)
	// EachFragmented is the same for the streams with more than stream.FewRanges ranges, in any order.
	EachFragmented(visit func(*stream.Flushed) bool)
}

// Copy is adjacent ranges of a stream that become one.
type Copy struct {
	Name   stream.Name
	ID     uint64
	From   uint64
	Places []stream.Place
}

// To is where the range ends.
func (c *Copy) To() uint64 { return c.Places[len(c.Places)-1].To }

// Marks are objects that are not like others.
type Marks struct {
	Stale      map[uint64]bool // they have to go, whatever their size
	Unreadable map[uint64]bool // they cannot be read

	// Size returns the size of an object without compression. If it is set, objects that are mostly dead are emptied without waiting to be found stale.
	Size func(object uint64) int64
}

// Plan returns the copies that make the next object, in the order of names, or none if all is well.
// First go stale objects, then sparse and small ones, and then ranges of streams come together. now is in Unix
// milliseconds.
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
	p.copies = append(p.copies, Copy{s.Name, s.ID, from, append([]stream.Place(nil), s.Places[first:last]...)})
	return p.bytes < maxBytes && p.places < maxPlaces
}

// placeSize is about how many bytes a command has for a range of a stream.
func placeSize(s *stream.Flushed) int { return len(s.Name) + placeOverhead }

const placeOverhead = 32

// start is where a place of a stream begins.
func start(s *stream.Flushed, place int) uint64 {
	if place == 0 {
		return s.From
	}
	return s.Places[place-1].To
}

// growth is how many times larger than before the object or range is that bytes are copied to.
// So the copies of a byte grow with the logarithm of the number of pieces.
const growth = 12

// usage is what streams have in an object.
type usage struct {
	object        uint64
	bytes, places int
}

// full says that an object is as large as it should be.
func (w usage) full() bool { return w.bytes >= maxBytes/8 || w.places >= maxPlaces/2 }

// measure weighs the objects that streams need.
func measure(v View, unreadable map[uint64]bool) map[uint64]usage {
	all := make(map[uint64]usage)
	v.EachObject(func(object uint64, live stream.Live) {
		if !unreadable[object] {
			all[object] = usage{object, int(live.Bytes), int(live.Names) + live.Ranges*placeOverhead}
		}
	})
	return all
}

// chooseFitting returns as many stale objects as fit into one.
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

// sparse returns the objects of a MiB or more of which streams need less than a quarter. Emptying one frees at least three times
// what it copies. The places stand for the index, so that a copy is never sparse itself.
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

// planEmptying copies all that streams have in some objects.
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
	fewReads = stream.FewRanges // a stream that nobody writes to any more needs no more requests, beside those for its size
)

// planJoins copies ranges of streams that have many.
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

// idle says that a stream was left alone for long, compared with the time in which it was used.
func idle(s *stream.Flushed, now int64) bool {
	const hour = 3600_000
	return now-s.Touched > max(hour, (s.Touched-s.Created)/4)
}

// run is places[first:last] of a stream.
type run struct {
	first, last int
	bytes       uint64
}

// runs returns which places of a stream to put together.
func runs(s *stream.Flushed, idle bool, unreadable map[uint64]bool) []run {
	all := make([]run, len(s.Places))
	total := uint64(0)
	for i, p := range s.Places {
		all[i] = run{i, i + 1, p.To - start(s, i)}
		total += all[i].bytes
		if unreadable[p.Object] {
			all[i].bytes = maxBytes // nothing is joined with it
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

// join joins adjacent runs of at most limit bytes each that are much more together.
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
