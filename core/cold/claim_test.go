package cold_test

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
)

// claimLosingStore fails listings of metadata until the first deletion, so that a scan for orphans
// is pending then. After that deletion it calls deleted, and fails reads of roots for a second.
type claimLosingStore struct {
	*dirstore.Store
	deleted     func()
	canList     atomic.Bool
	failUntil   atomic.Int64 // in Unix nanoseconds
	failedReads atomic.Int32
}

func (s *claimLosingStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if !s.canList.Load() && strings.HasPrefix(prefix, coldobject.PrivatePrefix) {
		return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, objstore.ErrUnavailable) }
	}
	return s.Store.List(ctx, prefix)
}

func (s *claimLosingStore) Delete(ctx context.Context, key string) error {
	if !s.canList.Load() {
		s.canList.Store(true)
		s.failUntil.Store(time.Now().Add(time.Second).UnixNano())
		s.deleted()
	}
	return s.Store.Delete(ctx, key)
}

func (s *claimLosingStore) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if time.Now().UnixNano() < s.failUntil.Load() {
		s.failedReads.Add(1)
		return nil, "", objstore.ErrUnavailable
	}
	return s.Store.Read(ctx, key, limit)
}

// Flushes run between deletions. One of a new term claims the root again, and drops the old claim
// if that fails.
func TestASweepThatLosesItsClaimScansLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.stop()
		orphan := coldobject.ID{Object: w.group.NextObject()}.Key()
		if err := w.store.Put(t.Context(), orphan, []byte("never committed")); err != nil {
			t.Fatal(err)
		}
		store := &claimLosingStore{Store: w.store, deleted: func() {
			w.group.succeed(true)
			w.create("v1/b", string(record(1, 20_000))) // fills an object
		}}
		n := node{flusher: cold.NewFlusher(cold.Options{
			Store: store, Reader: cold.NewReader(w.store, 0), Budget: w.budget, ObjectBytes: 10_000,
			Manifest: &cold.Manifest{Interval: testInterval, Grace: testGrace},
		})}
		n.flusher.Claimed(store, testStore)
		n.flusher.Add(w.group)
		w.create("v1/a", string(record(0, 20_000)))
		stop := n.run(t)
		time.Sleep(testInterval + 1)
		w.delete("v1/a")
		time.Sleep(10 * testGrace)
		stop()

		if store.failedReads.Load() == 0 {
			t.Fatal("no claim failed during a sweep")
		}
		if _, err := w.store.Stat(t.Context(), orphan); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("the orphan was not deleted: %v", err)
		}
		w.checkPublished(t)
	})
}
