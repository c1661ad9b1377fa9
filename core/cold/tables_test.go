package cold_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

func (w *world) rootOf(t *testing.T) *manifest.Root {
	t.Helper()
	root, err := manifest.ReadRoot(t.Context(), w.store, 0)
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func longName(i int) stream.Name { return stream.Name(fmt.Sprint("v1/", strings.Repeat("n", 200), i)) }

// largeWorld has a full table that takes several objects.
func largeWorld(t *testing.T) (*world, manifest.Table) {
	w := newWorld(t)
	for i := range 1000 {
		w.create(longName(i), "x")
	}
	pass(testInterval)
	w.flusher.Scrub()
	pass(time.Minute)
	full := w.rootOf(t).Tables[0]
	if first, last := full.Blocks[0], full.Blocks[len(full.Blocks)-1]; first.Object == last.Object {
		t.Fatalf("a table of %d bytes is in one object", full.Size())
	}
	return w, full
}

func TestFewChangesNeverRewriteALargeTable(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		w, full := largeWorld(t)
		defer func() { w.stop() }()
		for i := range 30 {
			w.delete(longName(i))
			w.create(longName(1000+i), "y")
			if i%7 == 0 {
				w.succeed()
				w.restart(t)
			}
			pass(testInterval + time.Second)
			if root := w.rootOf(t); root.Tables[0].Blocks[0] != full.Blocks[0] || len(root.Tables) > 9 {
				t.Fatalf("after %d changes the root has %d tables, and the first is at %+v", i, len(root.Tables), root.Tables[0].Blocks[0])
			}
		}
		w.checkPublished(t)
		pass(25 * time.Hour)
		if root := w.rootOf(t); len(root.Tables) != 1 {
			t.Errorf("after a day %d tables are left, with the entries of deleted streams", len(root.Tables))
		}
	})
}

func TestANewLeaderReplacesAMissingTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, full := largeWorld(t)
		defer func() { w.stop() }()
		if err := w.store.Delete(t.Context(), coldobject.ID{Object: full.Blocks[0].Object}.Key()); err != nil {
			t.Fatal(err)
		}
		w.succeed()
		w.restart(t)
		pass(time.Minute)
		w.checkPublished(t)
	})
}

// refusing is a store that takes no object of group 0.
type refusing struct{ *dirstore.Store }

func (s refusing) Put(ctx context.Context, key string, parts ...[]byte) error {
	if strings.HasPrefix(key, coldobject.Prefix(0)) {
		return objstore.ErrUnavailable
	}
	return s.Store.Put(ctx, key, parts...)
}

func TestAFailingGroupDoesNotStarveTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		defer w.beat(t)()
		w.split(w.group, false)
		pass(time.Minute)
		w.stop()
		for i := range 20 {
			w.create(longName(i), "x")
		}
		w.flusher = cold.NewFlusher(cold.Options{
			Store: refusing{w.store}, Reader: cold.NewReader(w.store, 0), Budget: w.budget, Manifest: &cold.Manifest{Interval: time.Millisecond * 200},
		})
		w.flusher.Claimed(w.store, testStore)
		for _, g := range w.groups() {
			w.flusher.Add(g)
		}
		w.stop = (&node{flusher: w.flusher}).run(t)
		pass(time.Minute)
		if root, err := manifest.ReadRoot(t.Context(), w.store, 1); err != nil || root.Streams == 0 {
			t.Errorf("the second group has the root %+v: %v", root, err)
		}
	})
}
