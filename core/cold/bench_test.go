package cold_test

import (
	"context"
	"testing"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
)

// osNode is a reader over a real directory that holds one cold object of 8 MiB.
func osNode(b *testing.B) (*cold.Reader, error) {
	store, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: b.TempDir()})
	if err != nil {
		return nil, err
	}
	b.Cleanup(store.Close)
	return cold.NewReader(store, 0), putObject(b.Context(), store, 1)
}

// BenchmarkPutObject packs 8 MiB and makes them durable on a real disk.
func BenchmarkPutObject(b *testing.B) {
	store, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(8 << 20)
	for b.Loop() {
		if err := putObject(b.Context(), store, 1); err != nil {
			b.Fatal(err)
		}
	}
}

func putObject(ctx context.Context, store *dirstore.Store, object uint64) error {
	data := make([]byte, 8<<20)
	s, err := coldobject.Build(nil, coldobject.ID{Group: 1, Object: object}, []coldobject.Range{
		{Name: "v1/s", ID: 1, To: uint64(len(data)), Parts: [][]byte{data}, Ends: []uint64{uint64(len(data))}},
	})
	if err != nil {
		return err
	}
	return store.Put(ctx, s.ID.Key(), s.Parts...)
}
