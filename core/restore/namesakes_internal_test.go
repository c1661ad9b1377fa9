package restore

import (
	"bytes"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// After a rollback, release 0.6 used keys again. No root and no digest tells the histories apart
// here.
func TestAnIntactObjectOfAnotherSizeIsNoCopy(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	id := coldobject.Of(0, 1)
	build := func(data string) []byte {
		o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/s", ID: 7, To: uint64(len(data)), Parts: [][]byte{[]byte(data)}}})
		must(err)
		return bytes.Join(o.Parts, nil)
	}
	good := build("ours")
	for kind, c := range map[string]struct {
		content       []byte
		places, found int
	}{"the same": {good, 2, 1}, "a truncated one": {good[:len(good)-1], 2, 0}, "another": {build("theirs"), 0, 0}} {
		store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
		must(err)
		must(store.Put(t.Context(), id.Key(), c.content))
		o := newObjects()
		o.store, o.stored = store, map[coldobject.ID]int64{id: int64(len(c.content))}
		o.addObjects(t.Context(), "data", []objstore.Store{store})
		must(o.dropOtherSizes(t.Context(), id, int64(len(good))))
		want := search.Stream{Name: "v1/s", ID: 7, Tail: 4}.Want(0, 4, id, 0)
		must(o.searcher().Find(t.Context(), []search.Want{want}, nil, func(_ int, found []search.Found) error {
			if places := len(o.places(id.Key())); places != c.places || len(found) != c.found {
				t.Errorf("%s is in %d places, and the search finds %+v", kind, places, found)
			}
			return nil
		}))
	}
}
