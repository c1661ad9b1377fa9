package rootcheck_test

import (
	"context"
	"errors"
	"maps"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// failing is a store that fails the reads of some keys.
type failing struct {
	objstore.Store
	errs map[string]error
}

func (f failing) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := f.errs[key]; err != nil {
		return 0, err
	}
	return f.Store.Get(ctx, key, dst, offset)
}

func TestEachDepthFindsMoreFaults(t *testing.T) {
	dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	var keys []string
	put := func(change func(content []byte) []byte) string {
		const size = 2<<20 + 1 // several requests
		id := coldobject.ID{Object: uint64(len(keys) + 1)}
		object, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "s", To: size, Parts: [][]byte{make([]byte, size)}}})
		if err != nil {
			t.Fatal(err)
		}
		var content []byte
		for _, part := range object.Parts {
			content = append(content, part...)
		}
		if content = change(content); content != nil {
			if err := dir.Put(t.Context(), id.Key(), content); err != nil {
				t.Fatal(err)
			}
		}
		keys = append(keys, id.Key())
		return id.Key()
	}
	unchanged := func(b []byte) []byte { return b }
	intact, archived := put(unchanged), put(unchanged)
	absent := put(func([]byte) []byte { return nil })
	truncated := put(func(b []byte) []byte { return b[:len(b)-1] })
	corrupt := put(func(b []byte) []byte { b[len(b)*3/4]++; return b })
	store := failing{dir, map[string]error{archived: objstore.Unavailable(objstore.ErrArchived)}}

	want := make(map[string]objcheck.Result)
	for depth, further := range []map[string]objcheck.Result{
		rootcheck.FirstByte: {archived: objcheck.Archived, absent: objcheck.Missing},
		rootcheck.Footer:    {truncated: objcheck.Damaged},
		rootcheck.Whole:     {corrupt: objcheck.Damaged},
	} {
		maps.Copy(want, further)
		faults, err := rootcheck.Faults(t.Context(), store, keys, rootcheck.Depth(depth))
		got := make(map[string]objcheck.Result)
		for _, f := range faults {
			got[f.Key] = objcheck.Of(f)
		}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("depth %d: %v, %v; want %v", depth, got, err, want)
		}
	}

	err = rootcheck.Require(t.Context(), store, []string{intact, corrupt}, rootcheck.Whole)
	if f, ok := errors.AsType[*rootcheck.Fault](err); !ok || f.Key != corrupt {
		t.Errorf("Require: %v", err)
	}
	store.errs[intact] = objstore.ErrUnavailable
	if faults, err := rootcheck.Faults(t.Context(), store, keys, rootcheck.Whole); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("an outage gives %v, %v", faults, err)
	}
}
