package cold_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// meteredStore counts the uploads that are in flight. An upload takes 100 ms, or tableTime if it
// has a part of a table.
type meteredStore struct {
	objstore.Store
	tableTime time.Duration

	mu                  sync.Mutex
	bytes, mostBytes    int
	groups              map[uint32]int
	mostGroups          int
	parts, tables, most int                 // table parts: total, in flight, and peak in flight
	fails               func(part int) bool // may be nil
}

func (s *meteredStore) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *meteredStore) writesTable() (writes bool) {
	s.locked(func() { writes = s.tables > 0 })
	return writes
}

func (s *meteredStore) Put(ctx context.Context, key string, parts ...[]byte) (err error) {
	id, _ := coldobject.ParseAnyKey(key)
	size, pause, table := objstore.Size(parts), 100*time.Millisecond, 0
	s.locked(func() {
		if size >= manifest.BlockSize && bytes.Contains(bytes.Join(parts, nil), []byte("table")) {
			s.parts++
			pause, table = s.tableTime, 1
			if s.fails != nil && s.fails(s.parts) {
				err = errFault
			}
		}
		s.groups[id.Group]++
		s.bytes, s.tables = s.bytes+size, s.tables+table
		s.mostBytes, s.mostGroups, s.most = max(s.mostBytes, s.bytes), max(s.mostGroups, len(s.groups)), max(s.most, s.tables)
	})
	defer s.locked(func() {
		s.bytes, s.tables = s.bytes-size, s.tables-table
		if s.groups[id.Group]--; s.groups[id.Group] == 0 {
			delete(s.groups, id.Group)
		}
	})
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(pause):
	}
	if err != nil {
		return err
	}
	return s.Store.Put(ctx, key, parts...)
}

// meter gives the world a flusher with a meteredStore, which does not compress and has the given
// memory for uploads.
func (w *world) meter(t *testing.T, tableTime time.Duration, memory int, others ...*machineGroup) *meteredStore {
	w.stop()
	s := &meteredStore{Store: w.store, tableTime: tableTime, groups: make(map[uint32]int)}
	w.flusher = cold.NewFlusher(cold.Options{
		Store:          s,
		Reader:         cold.NewReader(w.store, 0),
		Budget:         w.budget,
		ObjectBytes:    10_000,
		Violations:     w.violations,
		CompactedBytes: func(uint32) int { return memory },
		Manifest:       &cold.Manifest{Interval: testInterval, Grace: testGrace, Rewrite: w.rewrite},
	})
	w.flusher.Claimed(w.store, testStore)
	for _, g := range append(others, w.group) {
		w.flusher.Add(g)
	}
	w.stop = (&node{flusher: w.flusher}).run(t)
	return s
}

// otherGroups returns n groups after the world's own, whose streams the world does not track.
func (w *world) otherGroups(n int) (groups []*machineGroup) {
	for id := range uint32(n) {
		g := newMachineGroup(w.budget)
		g.id, g.machine = id+1, stream.NewMachine(id+1)
		groups = append(groups, g)
	}
	return groups
}

func (g *machineGroup) create(name stream.Name, data []byte) {
	g.do(stream.Command{Op: stream.OpCreate, Name: name, Data: data, Expiry: stream.Forever()})
}

func TestGroupsFlushConcurrentlyWithinTheirMemory(t *testing.T) {
	for _, c := range []struct{ memory, groups int }{{1 << 20, 8}, {35_000, 3}, {5000, 1}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			defer func() { w.stop() }()
			others := w.otherGroups(12)
			store := w.meter(t, 0, c.memory, others...)
			synctest.Wait()
			for _, g := range others {
				g.create("v1/a", record(1, 10_000))
			}
			w.flusher.Kick()
			pass(2 * time.Second)
			const overhead = 200 // bytes per object
			if store.mostGroups != c.groups || store.mostBytes > max(c.memory, 10_000+overhead) || w.flusher.Stats().Objects != 12 {
				t.Errorf("%+v: %d groups upload %d bytes at a time; %+v", c, store.mostGroups, store.mostBytes, w.flusher.Stats())
			}
		})
	}
}

// awaitTable returns once a part of a large table is being uploaded.
func awaitTable(t *testing.T, s *meteredStore) {
	t.Helper()
	for began := time.Now(); !s.writesTable(); pass(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("no large table is written")
		}
	}
}

// The table takes several minutes. Meanwhile a failed commit causes a fence, and so a scan for
// orphans.
func TestAllGroupsGoOnDuringAFullCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, full := largeWorld(t)
		defer func() { w.stop() }()
		other := w.otherGroups(1)[0]
		store := w.meter(t, 30*time.Second, 1<<20, other)
		pass(time.Second)
		w.create("v1/a", "before the cut")
		w.flusher.Scrub()
		awaitTable(t, store)
		began, checkpoints := time.Now(), w.flusher.Stats().Checkpoints
		for i := 0; w.rootOf(t).Tables[0].Blocks[0] == full.Blocks[0]; i++ {
			if w.group.Unflushed() > 40_000 || i == 600 {
				t.Fatalf("after %v, %d bytes are unflushed", time.Since(began), w.group.Unflushed())
			}
			if i == 40 {
				w.group.stallAt(func(c *stream.Command) bool { return c.Op == stream.OpFlush })
			}
			w.append("v1/a", record(i, 6000))
			other.create(stream.Name(fmt.Sprint("v1/", i)), nil)
			pass(time.Second)
		}
		took, checkpoints := time.Since(began), w.flusher.Stats().Checkpoints-checkpoints
		if took < 2*testGrace || int(checkpoints) < int(took/testInterval)-1 {
			t.Errorf("%d checkpoints in the %v of a full one", checkpoints, took)
		}
		if tails := w.checkGroup(t, w.rebuilt(t, w.group)); tails["v1/a"] != uint64(len("before the cut")) {
			t.Errorf("the full checkpoint has %d bytes of a stream", tails["v1/a"])
		}
		w.flusher.Remove(other.id)
		pass(10 * time.Minute)
		w.checkPublished(t)
		if n := w.flusher.Stats().Missing; n > 0 {
			t.Errorf("%d objects are missing", n)
		}
	})
}

// The next root needs an object that was flushed while the full table was written, and that the
// store has lost.
func TestALossDuringAFullCheckpointSavesItsRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := largeWorld(t)
		defer func() { w.stop() }()
		w.rewrite = time.Second
		store := w.meter(t, time.Second, 1<<20)
		w.create("v1/a", "x")
		awaitTable(t, store)
		var flushed uint64
		w.group.recommit(func(c *stream.Command) (bool, error) {
			flushed = c.Flush.Object
			return true, nil
		})
		w.append("v1/a", record(1, 10_000))
		pass(500 * time.Millisecond)
		w.group.recommit(nil)
		if err := w.store.Delete(t.Context(), coldobject.Of(0, flushed).Key()); err != nil || flushed == 0 {
			t.Fatal(flushed, err)
		}
		pass(3 * testInterval)
		if saved, err := manifest.Backups(t.Context(), w.store, 1); len(saved) == 0 {
			t.Errorf("no root is saved: %v", err)
		}
	})
}

func TestAFullCheckpointOutlastsFailedUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, full := largeWorld(t)
		defer func() { w.stop() }()
		w.rewrite = time.Minute
		store := w.meter(t, time.Second, 1<<20)
		store.locked(func() { store.fails = func(part int) bool { return part%2 == 0 } })
		w.create("v1/a", "x")
		pass(time.Minute)
		if w.rootOf(t).Tables[0].Blocks[0] == full.Blocks[0] {
			t.Error("the full table is not rewritten")
		}
		pass(3 * testGrace)
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
	})
}

// The daily rewrite is due and never ends, but the changes reach the store.
func TestAnInterruptedRewriteStopsNoCheckpoint(t *testing.T) {
	testtier.Large(t)
	for what, interrupt := range map[string]func(*testing.T, *world){
		"failures": func(*testing.T, *world) { pass(time.Minute) },
		"elections": func(_ *testing.T, w *world) {
			w.group.succeed(true)
			w.flusher.Kick()
			pass(2 * time.Second)
		},
		"stops": func(t *testing.T, w *world) {
			w.stop()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := w.flusher.Finish(ctx, map[uint32]uint64{0: w.group.Term()}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, full := largeWorld(t)
				defer func() { w.stop() }()
				w.create("v1/a", "x")
				pass(testInterval)
				w.rewrite = time.Second
				store := w.meter(t, 5*time.Second, 1<<20)
				awaitTable(t, store)
				store.locked(func() { store.fails = func(int) bool { return true } })
				w.append("v1/a", []byte("y"))
				interrupt(t, w)
				w.check(t, w.rebuilt(t, w.group))
				if w.rootOf(t).Tables[0].Blocks[0] != full.Blocks[0] {
					t.Error("the rewrite was not interrupted")
				}
			})
		})
	}
}

// No group has a root, so all must write all their entries.
func TestLargeGroupsLeaveRoomForASmallOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		large := w.otherGroups(5)
		for _, g := range large {
			for i := range 500 {
				g.create(longName(i), nil)
			}
		}
		store := w.meter(t, time.Minute, 1<<20, large...)
		awaitTable(t, store)
		w.create("v1/a", "x")
		pass(testInterval + time.Second)
		w.checkPublished(t)
		pass(10 * time.Minute)
		for _, g := range large {
			if root, err := manifest.ReadRoot(t.Context(), w.store, g.id); err != nil || root.Streams != 500 {
				t.Errorf("group %d has no checkpoint: %v", g.id, err)
			}
		}
		if store.most != 3 {
			t.Errorf("%d large tables are written at a time", store.most)
		}
	})
}
