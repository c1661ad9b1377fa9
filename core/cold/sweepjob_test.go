package cold_test

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// heldDeletes counts the deletions after holding is set, and delays them until release is closed.
type heldDeletes struct {
	objstore.Store
	holding atomic.Bool
	sent    atomic.Int32
	release chan struct{}
}

func (s *heldDeletes) Delete(ctx context.Context, key string) error {
	if !s.holding.Load() {
		return s.Store.Delete(ctx, key)
	}
	s.sent.Add(1)
	select {
	case <-s.release:
		return s.Store.Delete(ctx, key)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// The change comes during the first deletion of a batch. A child that has left the node cannot be
// asked for its damage.
func TestASweepStopsWhenItsGroundsChange(t *testing.T) {
	inWorlds(t, []string{"nothing", "new term", "child removed"}, func(t *testing.T, w *world, change string) {
		defer w.beat(t)()
		w.split(w.group, false)
		pass(time.Minute)
		store := &heldDeletes{Store: w.store, release: make(chan struct{})}
		w.restartOn(t, store)
		name := w.nameIn(w.group)
		w.create(name, string(record(1, 50_000)))
		pass(5 * testGrace)
		store.holding.Store(true)
		w.delete(name)
		for store.sent.Load() == 0 {
			pass(100 * time.Millisecond)
		}
		switch change {
		case "new term":
			w.group.succeed(true)
			w.flusher.Kick()
		case "child removed":
			w.silent.Store(true)
			w.flusher.Remove(w.splitOff[0].id)
		}
		synctest.Wait()
		close(store.release)
		pass(time.Second)
		if sent := store.sent.Load(); sent > 1 != (change == "nothing") {
			t.Errorf("%d deletions were sent, want more than one only without a change", sent)
		}
	})
}

// staleListing ends each listing a minute after it has read the store.
type staleListing struct{ objstore.Store }

func (s staleListing) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		s.Store.List(ctx, prefix)(yield)
		time.Sleep(time.Minute)
	}
}

func TestAFenceDuringAScanCausesAnother(t *testing.T) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		n.flusher = cold.NewFlusher(cold.Options{Store: staleListing{n.store}, Reader: n.reader, Budget: n.budget, ObjectBytes: 100_000})
		n.flusher.Add(g)
		var lost atomic.Bool
		g.outcome = func(stream.Flush) (bool, error) {
			if !lost.Swap(true) {
				return false, errPerhaps
			}
			return true, nil
		}
		defer n.run(t)()
		synctest.Wait()
		fill(g, 1, 290_000)
		pass(30 * time.Second)
		if s := n.flusher.Stats(); s.CommitFailures != 1 || s.Objects == 0 {
			t.Fatalf("during the first scan: %+v, want one lost commit and then a flush", s)
		}
		pass(5 * time.Minute)
		if orphans := n.flusher.Stats().Orphans; orphans != 1 {
			t.Errorf("%d orphans were deleted, want 1", orphans)
		}
	})
}
