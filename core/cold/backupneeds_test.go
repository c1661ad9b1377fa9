package cold_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/cold/manifest"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// countedStats counts the calls of Stat.
type countedStats struct {
	objstore.Store
	calls int
}

func (c *countedStats) Stat(ctx context.Context, key string) (objstore.Object, error) {
	c.calls++
	return c.Store.Stat(ctx, key)
}

// emptyListing misses every object, as a listing misses one that moves at that moment.
type emptyListing struct{ objstore.Store }

func (emptyListing) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(func(objstore.Object, error) bool) {}
}

func TestARootCheckFindsObjectsDuringAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.create("v1/a", marker)
		w.backUp("earlier") // hides the former store from ordinary listings
		pass(time.Minute)
		w.stop()
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		if err != nil {
			t.Fatal(err)
		}
		present, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "new"})
		if err != nil {
			t.Fatal(err)
		}
		defer present.Close()
		both := &countedStats{Store: moving.New(moving.Options{Current: present, Former: w.store, Backups: manifest.BackupsPrefix})}
		check := func(b objstore.Store, want ...string) {
			t.Helper()
			report, err := rootcheck.New(b).Check(t.Context(), root)
			noError(t, err)
			if missing, err := report.Unusable(); err != nil || !slices.Equal(missing, want) {
				t.Errorf("%T: missing %v, %v; want %v", b, missing, err, want)
			}
		}
		settled := &countedStats{Store: w.store}
		check(settled)
		check(both)
		if both.calls != settled.calls {
			t.Errorf("%d calls of Stat during a move, and %d without one", both.calls, settled.calls)
		}
		check(emptyListing{both})
		data := w.holding(t, marker)[0]
		if err := w.store.Delete(t.Context(), data); err != nil {
			t.Fatal(err)
		}
		check(both, data)
	})
}
