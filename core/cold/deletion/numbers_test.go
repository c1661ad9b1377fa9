package deletion

import (
	"slices"
	"testing"

	"ursula/core/cold/coldobject"
)

func TestObjectSetHasExactlyItsObjects(t *testing.T) {
	var all, added []coldobject.ID
	for _, first := range []uint64{7 << 32, 0, 1<<64 - 300} {
		for i := range uint64(300) {
			all = append(all, coldobject.ID{Object: first + i}, coldobject.ID{Group: 1, Object: first + i})
		}
	}
	for i, id := range all {
		if i%3 == 0 || i%7 == 0 {
			added = append(added, id, id)
		}
	}
	set := NewObjectSet(added)
	for _, id := range append(all, coldobject.ID{Group: 2}) {
		if want := slices.Contains(added, id); set.Has(id) != want {
			t.Errorf("Has(%v) = %v", id, !want)
		}
	}
}
