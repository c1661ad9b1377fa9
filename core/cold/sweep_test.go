package cold_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/observed"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestGarbageWaitsForItsReaders(t *testing.T) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		fill(g, 1, 290_000)
		defer n.run(t)()
		synctest.Wait()
		before := n.objects(t)
		early, late := n.reader.Pin(g.id), n.reader.Pin(g.id)
		g.delete("v1/s0")
		n.flusher.Kick()
		synctest.Wait()
		newcomer := n.reader.Pin(g.id) // began after: holds nothing back
		defer newcomer.Release()
		early.Release()
		synctest.Wait()
		if got := n.objects(t); len(before) == 0 || !slices.Equal(got, before) {
			t.Fatalf("objects %x became %x under a reader", before, got)
		}
		late.Release()
		synctest.Wait()
		if got := n.objects(t); len(got) != 0 || len(g.Garbage()) != 0 {
			t.Fatalf("left: objects %x, garbage %x", got, g.Garbage())
		}
	})
}

func TestGarbageOfAnotherGroupDoesNotWait(t *testing.T) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		fill(g, 1, 290_000)
		defer n.run(t)()
		pin := n.reader.Pin(g.id + 1)
		defer pin.Release()
		g.delete("v1/s0")
		n.flusher.Kick()
		synctest.Wait()
		if got := n.objects(t); len(got) != 0 {
			t.Fatalf("left: %x", got)
		}
	})
}

// TestDeletingHelpsAFullDisk pins that a failing Put does not keep garbage from
// being deleted: on a full disk that is the way out.
func TestDeletingHelpsAFullDisk(t *testing.T) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		fill(g, 1, 290_000)
		defer n.run(t)()
		synctest.Wait()
		// Leave space for an object's name, in addition to the pages of the deleted object.
		n.disk.SetFree(faultfs.PageSize)
		for i := range 250 {
			g.append("v1/other", record(i, 1000))
		}
		synctest.Wait()
		if n.store.Stats()[observed.Put].Failures == 0 {
			t.Fatal("the disk is not full")
		}
		g.delete("v1/s0")
		n.flusher.Kick()
		synctest.Wait()
		if g.Unflushed() > testWatermarks.Flush {
			t.Fatalf("unflushed %d, %+v", g.Unflushed(), n.flusher.Stats())
		}
		n.checkAll(t, g)
	})
}

// The group is paused and the store works, so no failure of the store shows that deletions have
// stopped.
func TestObjectsThatAreNotDeletedInTimeAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", string(record(1, 50_000)))
		pass(2 * testInterval)
		w.delete("v1/a")
		pass(2 * testInterval)
		overdue := func(when string, want bool) {
			t.Helper()
			if n := w.flusher.Stats().Overdue; n > 0 != want {
				t.Errorf("%s, %d objects are overdue", when, n)
			}
		}
		overdue("in the grace period", false)
		w.group.recommit(func(*stream.Command) (bool, error) { return false, errPerhaps })
		w.create("v1/b", "some bytes")
		pass(2 * testGrace)
		overdue("while the group is paused", true)
		w.group.recommit(nil)
		pass(3 * testGrace)
		overdue("afterwards", false)
	})
}

func TestFailedDeleteIsTriedAgain(t *testing.T) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		fill(g, 1, 290_000)
		defer n.run(t)()
		synctest.Wait()
		n.disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Nth: 1, Err: errFault})
		g.delete("v1/s0")
		n.flusher.Kick()
		synctest.Wait()
		if n.store.Stats()[observed.Delete].Failures != 1 || len(g.Garbage()) == 0 {
			t.Fatalf("garbage %x, %+v", g.Garbage(), n.flusher.Stats())
		}
		n.flusher.Retry()
		synctest.Wait()
		if got := n.objects(t); len(got) != 0 || len(g.Garbage()) != 0 {
			t.Fatalf("left: objects %x, garbage %x", got, g.Garbage())
		}
	})
}

func TestAnObjectThatCannotBeDeletedKeepsNoOther(t *testing.T) {
	bubble(t, func(t *testing.T, n *node, g *fakeGroup) {
		other := newFakeGroup(2, n.budget)
		n.flusher.Add(other)
		defer n.run(t)()
		for _, each := range []*fakeGroup{g, g, other, other} {
			fill(each, 1, 290_000)
			synctest.Wait()
		}
		locked := coldobject.ID{Group: g.id, Object: n.objects(t)[0]}
		n.disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Match: locked.Key(), Err: errFault})
		g.delete("v1/s0")
		other.delete("v1/s0")
		n.flusher.Kick()
		time.Sleep(time.Hour)
		if got := n.objects(t); len(got) != 1 || len(g.Garbage()) != 1 {
			t.Fatalf("left: objects %x, garbage %x", got, g.Garbage())
		}
	})
}

// TestReadersRaceTheSweep reads streams that are being flushed, deleted and
// made anew. A reader that pins before it plans never misses an object.
func TestReadersRaceTheSweep(t *testing.T) {
	n := newNode(t, faultfs.New())
	g := newFakeGroup(1, n.budget)
	n.flusher.Add(g)
	defer n.run(t)()
	written := make(chan struct{})
	var readers sync.WaitGroup
	for r := range 4 {
		readers.Go(func() { readUntil(t, n, g, r, written) })
	}
	for i := range 2000 {
		name := stream.Name(fmt.Sprintf("v1/s%d", i/40%5))
		g.append(name, record(i, 1500))
		if i%40 == 39 && i > 400 {
			g.delete(name)
			n.flusher.Kick()
		}
	}
	close(written)
	readers.Wait()
}

func readUntil(t *testing.T, n *node, g *fakeGroup, seed int, done <-chan struct{}) {
	for i := seed; ; i++ {
		select {
		case <-done:
			return
		default:
		}
		from := uint64(i * 977 % 30_000)
		if err := n.check(t.Context(), g, stream.Name(fmt.Sprintf("v1/s%d", i%5)), from, from+20_000); err != nil {
			t.Error(err)
			return
		}
	}
}

// fickle is a group that can be made to refer to every object.
type fickle struct {
	*machineGroup
	refers atomic.Bool
}

func (g *fickle) Refers(object uint64) bool { return g.refers.Load() || g.machineGroup.Refers(object) }

func TestAReferencedObjectIsReportedAndNotDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.stop()
		w.group.succeed(true)
		g, reader := &fickle{machineGroup: w.group}, cold.NewReader(w.store, 0)
		violations := invariants.NewViolations(slog.New(slog.DiscardHandler))
		w.flusher = cold.NewFlusher(cold.Options{
			Store: w.store, Reader: reader, Budget: w.budget, Violations: violations,
			Manifest: &cold.Manifest{Interval: testInterval, Grace: testGrace},
		})
		w.flusher.Claimed(w.store, testStore)
		w.flusher.Add(g)
		defer (&node{flusher: w.flusher}).run(t)()
		pin := reader.Pin(g.id) // holds the sweeper between its selection and the deletion
		for range 5 {
			w.create("v1/a", "some bytes")
			pass(2 * testInterval)
			w.delete("v1/a")
			pass(2 * testInterval)
		}
		pass(testGrace)
		g.refers.Store(true)
		pin.Release()
		synctest.Wait()
		if got, deleted := violations.Counts()[invariants.ObjectNeeded], w.flusher.Stats().Deleted; got != 1 || deleted > 0 {
			t.Errorf("%d violations, and %d objects were deleted", got, deleted)
		}
	})
}

// A failed write of the root costs the leader its claim. The grace periods that have begun must go
// on under the next one.
func TestAFailedWriteOfTheRootRestartsNoGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		roots := &failingRoots{Conditional: w.store}
		w.flusher.Claimed(roots, testStore)
		w.group.succeed(true)
		w.create("v1/a", string(record(1, 50_000)))
		pass(2 * testInterval)
		w.delete("v1/a")
		for i := range 10 {
			roots.failNext.Store(i%2 == 1)
			w.create(stream.Name(fmt.Sprint("v1/b", i)), "some bytes")
			pass(2 * testInterval)
		}
		if stats := w.flusher.Stats(); stats.Deleted == 0 || roots.failNext.Load() {
			t.Errorf("after three grace periods with failed writes: %+v", stats)
		}
		w.checkPublished(t)
	})
}

// failingRoots is a store whose next conditional write fails on demand.
type failingRoots struct {
	objstore.Conditional
	failNext atomic.Bool
}

func (s *failingRoots) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	if s.failNext.Swap(false) {
		return "", errFault
	}
	return s.Conditional.Replace(ctx, key, old, parts...)
}
