package deletion

import (
	"cmp"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"ursula/core/cold/coldobject"
)

// numbers is an immutable set of object numbers. It stores the differences between them, which
// mostly take one byte.
type numbers struct {
	differences []byte
	highest     uint64
}

func numbersOf(sorted []uint64) (n numbers) {
	for _, object := range sorted {
		n.differences, n.highest = binary.AppendUvarint(n.differences, object-n.highest), object
	}
	return n
}

// all yields the numbers in ascending order.
func (n numbers) all() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		var object uint64
		for rest := n.differences; len(rest) > 0; {
			difference, size := binary.Uvarint(rest)
			if object, rest = object+difference, rest[size:]; !yield(object) {
				return
			}
		}
	}
}

// references says how many ranges some rows of tables have in each object. It is immutable.
type references struct {
	objects numbers
	ranges  []uint32 // range counts, parallel to objects; an object's index cannot list more
}

func referencesOf(ranges map[uint64]uint32) references {
	objects := slices.Sorted(maps.Keys(ranges))
	r := references{numbersOf(objects), make([]uint32, len(objects))}
	for i, object := range objects {
		r.ranges[i] = ranges[object]
	}
	return r
}

func (r references) all() iter.Seq2[uint64, uint32] {
	return func(yield func(uint64, uint32) bool) {
		i := 0
		for object := range r.objects.all() {
			if !yield(object, r.ranges[i]) {
				return
			}
			i++
		}
	}
}

// Memory implements lru.Sized.
func (r references) Memory() int {
	const overhead = 256 // bytes per cache entry
	return overhead + cap(r.objects.differences) + 4*len(r.ranges)
}

// ObjectSet is an immutable set of cold objects that takes about two bytes for each.
type ObjectSet struct {
	pages map[uint32][]numbers // by group, in ascending order
}

// NewObjectSet returns the set of the given objects, which may repeat.
func NewObjectSet(ids []coldobject.ID) *ObjectSet {
	const perPage = 64 // a lookup decodes one page
	byGroup, s := make(map[uint32][]uint64), &ObjectSet{make(map[uint32][]numbers)}
	for _, id := range ids {
		byGroup[id.Group] = append(byGroup[id.Group], id.Object)
	}
	for group, objects := range byGroup {
		slices.Sort(objects)
		for page := range slices.Chunk(slices.Compact(objects), perPage) {
			s.pages[group] = append(s.pages[group], numbersOf(page))
		}
	}
	return s
}

// Has reports whether the set has an object.
func (s *ObjectSet) Has(id coldobject.ID) bool {
	pages := s.pages[id.Group]
	i, _ := slices.BinarySearchFunc(pages, id.Object, func(page numbers, object uint64) int { return cmp.Compare(page.highest, object) })
	if i < len(pages) {
		for object := range pages[i].all() {
			if object >= id.Object {
				return object == id.Object
			}
		}
	}
	return false
}
