package cold_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/objstore"
)

// slowDeletes is an object store in which a deletion takes a second.
type slowDeletes struct{ objstore.Store }

func (s slowDeletes) Delete(ctx context.Context, key string) error {
	time.Sleep(time.Second)
	return s.Store.Delete(ctx, key)
}

// duringASweep calls test when the flusher has begun to delete many objects of another group, one
// each second.
func duringASweep(t *testing.T, before, test func(t *testing.T, n *node, g *fakeGroup)) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		n.flusher = cold.NewFlusher(cold.Options{Store: slowDeletes{n.store}, Reader: n.reader, Budget: n.budget, ObjectBytes: 100_000})
		other := newFakeGroup(2, n.budget)
		n.flusher.Add(g)
		n.flusher.Add(other)
		defer n.run(t)()
		for range 40 {
			fill(other, 1, 100_000)
			synctest.Wait()
		}
		other.lead(false) // the sweep waits, and all hot bytes are those of g
		other.delete("v1/s0")
		time.Sleep(time.Second) // beyond any pause of the flusher
		before(t, n, g)
		other.lead(true)
		n.flusher.Kick()
		synctest.Wait()
		test(t, n, g)
		if len(other.Garbage()) == 0 {
			t.Fatal("the sweep has ended")
		}
		n.checkAll(t, g)
	})
}

func TestEvictionDoesNotWaitForTheObjectStore(t *testing.T) {
	duringASweep(t, func(t *testing.T, _ *node, g *fakeGroup) {
		g.append("v1/s0", record(0, 290_000))
		synctest.Wait()
	}, func(t *testing.T, n *node, g *fakeGroup) {
		g.append("v1/s0", record(1, 20_000))
		synctest.Wait()
		if g.Unflushed() != 210_000 || n.budget.Hot() > testWatermarks.Evict {
			t.Fatalf("unflushed %d, hot %d", g.Unflushed(), n.budget.Hot())
		}
	})
}

func TestFlushesRunBetweenDeletions(t *testing.T) {
	duringASweep(t, func(*testing.T, *node, *fakeGroup) {}, func(t *testing.T, n *node, g *fakeGroup) {
		for range 10 {
			if err := n.budget.Admit(100_000); err != nil {
				t.Fatal(err)
			}
			fill(g, 1, 100_000)
			time.Sleep(time.Second)
			synctest.Wait()
		}
	})
}
