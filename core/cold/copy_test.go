package cold

import (
	"bytes"
	"testing"
	"testing/synctest"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/compaction"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// The end of a record takes a byte in an object's index, so a plan of tiny records makes an object
// of twice its size.
func TestACopyOfTinyRecordsStaysWithinItsLimit(t *testing.T) {
	const size = 1000 // size of each old object, in records of one byte
	store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	from := source{store, 1}
	plan, object := []compaction.Copy{{Name: "v1/a"}, {Name: "v1/b"}}, uint64(0)
	for i := range plan {
		for at := uint64(0); at < 3*size; at += size {
			r := coldobject.Range{Name: plan[i].Name, From: at, To: at + size, Parts: [][]byte{make([]byte, size)}}
			for n := range uint64(size) {
				r.Ends = append(r.Ends, at+n+1)
			}
			object++
			old, err := coldobject.Build(nil, from.id(object), []coldobject.Range{r})
			if err == nil {
				err = store.Put(t.Context(), old.ID.Key(), old.Parts...)
			}
			if err != nil {
				t.Fatal(err)
			}
			plan[i].Extents = append(plan[i].Extents, stream.Extent{Object: object, To: r.To})
		}
	}
	for limit, want := range map[int]uint64{1: size, 6 * size: 3 * size, 9 * size: 4 * size, 12 * size: 6 * size} {
		ranges, err := (&copier{source: from}).read(t.Context(), plan, limit)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := coldobject.Build(nil, from.id(object+1), ranges); err != nil {
			t.Fatal(err)
		}
		var got uint64
		for _, r := range ranges {
			got += r.To - r.From
		}
		if got != want {
			t.Errorf("limit %d: %d bytes are copied, want %d", limit, got, want)
		}
	}
}

func TestACopyReadsSeveralObjectsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects, size = 3 * parallelObjects, 1000
		dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
		if err != nil {
			t.Fatal(err)
		}
		store := &objstoretest.Distant{Conditional: dir}
		from := copier{source: source{store, 1}, sizes: make(map[uint64]int64)}
		plan, want := []compaction.Copy{{Name: "v1/a"}}, []byte{}
		for i := range uint64(objects) {
			data := bytes.Repeat([]byte{byte(i)}, size)
			r := coldobject.Range{Name: "v1/a", From: i * size, To: (i + 1) * size, Parts: [][]byte{data}}
			old, err := coldobject.Build(nil, from.id(i+1), []coldobject.Range{r})
			if err == nil {
				err = store.Put(t.Context(), old.ID.Key(), old.Parts...)
			}
			if err != nil {
				t.Fatal(err)
			}
			from.sizes[i+1], want = old.Size, append(want, data...)
			plan[0].Extents = append(plan[0].Extents, stream.Extent{Object: i + 1, To: r.To})
		}
		ranges, err := from.read(t.Context(), plan, maxCopied)
		if err != nil || len(ranges) != 1 || !bytes.Equal(ranges[0].Parts[0], want) {
			t.Fatalf("%d ranges, or other bytes, %v", len(ranges), err)
		}
		if all := store.Take(nil); len(all) != 2*objects || all.Waves() != 6 {
			// Each object takes one read for its index and one for its bytes.
			t.Errorf("%d requests in %d waves, want %d in 6", len(all), all.Waves(), 2*objects)
		}
	})
}
