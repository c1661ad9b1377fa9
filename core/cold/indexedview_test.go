package cold

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestCompactionFindsAnObjectsStreamsWithoutAScan(t *testing.T) {
	m := stream.NewMachine(0)
	apply := func(c stream.Command) {
		c.Now = 1
		if r, _ := m.Apply(&c, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	flush := func(object uint64, names ...stream.Name) {
		for _, name := range names {
			apply(stream.Command{Op: stream.OpCreate, Name: name, Data: []byte("x"), Expiry: stream.Forever()})
		}
		id := coldobject.ID{Object: object}
		o, command, err := new(uploader).pack(t.Context(), id, rangesOf(m.FlushCandidates(100)))
		if err = errors.Join(err, store.Put(t.Context(), id.Key(), o.Parts...)); err != nil {
			t.Fatal(err)
		}
		apply(stream.Command{Op: stream.OpFlush, Flush: &command})
	}
	flush(1, "v1/c", "v1/a", "v1/deleted", "v1/replaced")
	apply(stream.Command{Op: stream.OpDelete, Name: "v1/deleted"})
	apply(stream.Command{Op: stream.OpDelete, Name: "v1/replaced"})
	flush(2, "v1/b", "v1/replaced")
	for i := range streamsPerIndex + 100 {
		apply(stream.Command{Op: stream.OpCreate, Name: stream.Name(fmt.Sprint("v1/idle", i)), Expiry: stream.Forever()})
	}
	state := m.Freeze()
	defer state.Release()
	read := indexesOf(t.Context(), source{store, 0}, state)
	scanned := []stream.Name{"v1/a", "v1/b", "v1/c", "v1/replaced"}
	for what, c := range map[string]struct {
		index func(uint64) (*coldobject.Index, error)
		want  []stream.Name
	}{
		"its index":         {read, []stream.Name{"v1/a", "v1/c"}},
		"no index":          {func(uint64) (*coldobject.Index, error) { return nil, errors.New("unreadable") }, scanned},
		"a differing index": {func(uint64) (*coldobject.Index, error) { return read(2) }, scanned},
	} {
		var got []stream.Name
		indexedView{state, c.index}.EachFlushedTo(map[uint64]bool{1: true}, func(s *stream.Flushed) bool {
			got = append(got, s.Name)
			return true
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("with %s, a plan visits %v, not %v", what, got, c.want)
		}
	}
}
