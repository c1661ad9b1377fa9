package cold_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/stream"
)

// lingeringStore takes minutes for a part of a table, even if the upload is canceled. It counts the
// objects that are put in a term for which the root is not claimed.
type lingeringStore struct {
	*dirstore.Store
	lingers   atomic.Bool
	unclaimed atomic.Int32
}

func (s *lingeringStore) Put(ctx context.Context, key string, parts ...[]byte) error {
	id, _ := coldobject.ParseAnyKey(key)
	if root, err := manifest.ReadRoot(ctx, s.Store, id.Group); err == nil && root.Term < id.Object>>stream.ObjectTermShift {
		s.unclaimed.Add(1)
	}
	if objstore.Size(parts) >= manifest.BlockSize && s.lingers.CompareAndSwap(false, true) {
		time.Sleep(5 * time.Minute)
	}
	return s.Store.Put(ctx, key, parts...)
}

// watchedGroup counts the flusher's rounds. Each takes a moment, so that virtual time passes even
// if they never end.
type watchedGroup struct {
	*machineGroup
	rounds atomic.Int32
}

func (g *watchedGroup) Unflushed() int64 {
	if !g.Leads() {
		g.rounds.Add(1)
		time.Sleep(100 * time.Millisecond)
	}
	return g.machineGroup.Unflushed()
}

// lingeringWorld returns during a rewrite that is slow to end. An object is in its grace period.
func lingeringWorld(t *testing.T) (*world, *lingeringStore, *watchedGroup) {
	w, _ := largeWorld(t)
	w.create("v1/gone", string(record(0, 10_000)))
	pass(time.Second)
	w.stop()
	w.create("v1/a", "x")
	w.delete("v1/gone")
	store, group := &lingeringStore{Store: w.store}, &watchedGroup{machineGroup: w.group}
	w.flusher = cold.NewFlusher(cold.Options{
		Store: store, Reader: cold.NewReader(w.store, 0), Budget: w.budget, ObjectBytes: 10_000,
		Manifest: &cold.Manifest{Interval: testInterval, Grace: testGrace, Rewrite: time.Second},
	})
	w.flusher.Claimed(w.store, testStore)
	w.flusher.Add(group)
	w.stop = (&node{flusher: w.flusher}).run(t)
	pass(testInterval + time.Second)
	if !store.lingers.Load() {
		t.Fatal("no large table is written")
	}
	return w, store, group
}

func TestAFormerLeaderRestsWhileItsCheckpointEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, group := lingeringWorld(t)
		defer func() { w.stop() }()
		w.group.succeed(false)
		w.flusher.Kick()
		pass(2 * testGrace)
		if n := group.rounds.Load(); n > 10 {
			t.Errorf("%d rounds without work", n)
		}
	})
}

func TestALongJobIsReportedUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, group := lingeringWorld(t)
		defer func() { w.stop() }()
		if !w.flusher.HasLongJob(group.ID()) || w.flusher.HasLongJob(group.ID()+1) {
			t.Error("the rewrite is not reported for its group alone")
		}
		pass(6 * time.Minute)
		if w.flusher.HasLongJob(group.ID()) {
			t.Error("the rewrite is still reported")
		}
	})
}

func TestACompactionWaitsForTheClaimOfItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, store, _ := lingeringWorld(t)
		defer func() { w.stop() }()
		for i := range 20 {
			w.append("v1/a", record(i, 10_000))
			pass(10 * time.Millisecond)
		}
		before := w.flusher.Stats().Compactions
		w.group.succeed(true)
		w.flusher.Kick()
		pass(6 * time.Minute)
		if n := store.unclaimed.Load(); n > 0 || w.flusher.Stats().Compactions == before {
			t.Errorf("%d objects are put before the claim; %+v", n, w.flusher.Stats())
		}
		w.checkPublished(t)
	})
}

// Changes are of no use on top of a lost table, so its replacement is no optional rewrite.
func TestALostTableIsReplacedDuringAnotherLongJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, full := largeWorld(t)
		defer func() { w.stop() }()
		other := w.otherGroups(1)[0]
		for i := range 5000 {
			other.create(longName(i), nil)
		}
		store := w.meter(t, 30*time.Second, 1<<20, other)
		awaitTable(t, store)
		if err := w.store.Delete(t.Context(), coldobject.ID{Object: full.Blocks[0].Object}.Key()); err != nil {
			t.Fatal(err)
		}
		w.create("v1/gone", string(record(0, 10_000))) // its object's deletion causes a gate check
		pass(time.Second)
		w.delete("v1/gone")
		pass(5 * time.Minute)
		if root, err := manifest.ReadRoot(t.Context(), w.store, other.id); err != nil || root.Streams > 0 {
			t.Fatalf("the other job has ended: %v", err)
		}
		w.checkPublished(t)
	})
}

// The groups have few streams, whose entries are far above the usual size.
func TestRewritesOfLargeEntriesLeaveRoomForASmallGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		large := w.otherGroups(4)
		for _, g := range large {
			for i := range 400 {
				g.create(stream.Name(fmt.Sprint("v1/", i, strings.Repeat("n", 240))), nil)
			}
			w.flusher.Add(g)
		}
		pass(testInterval)
		for _, g := range large {
			g.create("v1/new", nil)
		}
		pass(testInterval)
		w.rewrite = time.Second
		store := w.meter(t, time.Minute, 1<<20, large...)
		awaitTable(t, store)
		w.create("v1/a", "x")
		pass(testInterval + time.Second)
		w.checkPublished(t)
		if store.most != 1 {
			t.Errorf("%d tables are rewritten at a time", store.most)
		}
	})
}
