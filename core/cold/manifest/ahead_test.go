package manifest_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// slowStore takes a second for each read, and counts the reads in progress.
type slowStore struct {
	objstore.Store
	reading atomic.Int64
}

func (s *slowStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	s.reading.Add(1)
	defer s.reading.Add(-1)
	time.Sleep(time.Second)
	return s.Store.Get(ctx, key, dst, offset)
}

// scatteredRoot has a table whose 20 parts need a request each, and a newer one that replaces the
// first stream.
func scatteredRoot(t *testing.T, b objstore.Store) (*manifest.Root, []item) {
	items := many(200, "old")
	var large manifest.Table
	for i := range 20 {
		part := putTable(t, b, 0, uint64(1+i), items[10*i:10*i+10]...)
		large.Blocks = append(large.Blocks, part.Blocks...)
	}
	items[0].entry = "new"
	return &manifest.Root{Tables: []manifest.Table{large, putTable(t, b, 0, 100, items[0])}}, items
}

func TestEachAheadFetchesAFewBlocksWhileItsCallerWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowStore{Store: openStore(t)}
		root, want := scatteredRoot(t, b)
		var got []item
		var most int64
		err := manifest.EachAhead(t.Context(), b, root, func(name string, entry []byte) error {
			synctest.Wait()
			got, most = append(got, item{name, string(entry)}), max(most, b.reading.Load())
			return nil
		})
		if err != nil || !slices.Equal(got, want) || most != 4 {
			t.Errorf("%d of %d entries, with up to %d reads ahead: %v", len(got), len(want), most, err)
		}
	})
}

func TestEachAheadReportsALossInItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowStore{Store: openStore(t)}
		root, _ := scatteredRoot(t, b)
		if err := b.Delete(t.Context(), coldobject.ID{Object: 8}.Key()); err != nil {
			t.Fatal(err)
		}
		entries := 0
		err := manifest.EachAhead(t.Context(), b, root, func(string, []byte) error { entries++; return nil })
		if !errors.Is(err, objstore.ErrNotFound) || entries != 70 || b.reading.Load() != 0 {
			t.Errorf("%d entries, and %d reads go on: %v", entries, b.reading.Load(), err)
		}
	})
}
