package cold_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// load makes uploads take a second, and offers an append of the given size every 100 ms. It returns
// how many were refused, and the longest time without a checkpoint.
func (w *world) load(name stream.Name, size int, length time.Duration) (refused int, gap time.Duration) {
	w.pause.Store(int64(time.Second))
	w.create(name, "begin")
	last, seen := time.Now(), w.flusher.Stats().Checkpoints
	for i := range int(length / (100 * time.Millisecond)) {
		if w.budget.Admit(int64(size)) == nil {
			w.append(name, record(i, size))
		} else {
			refused++
		}
		pass(100 * time.Millisecond)
		gap = max(gap, time.Since(last))
		if n := w.flusher.Stats().Checkpoints; n != seen {
			last, seen = time.Now(), n
		}
	}
	return refused, gap
}

// Flushes manage four objects a second, and never run out of work at either rate.
func TestCheckpointsAndBackupsGoOnUnderLoad(t *testing.T) {
	testtier.Slow(t)
	for _, c := range []struct {
		name    string
		size    int
		refuses bool
		gap     time.Duration
	}{
		{"three objects a second", 3000, false, testInterval + 5*time.Second},
		// Uploading all that memory holds takes 13 s.
		{"overload", 8000, true, testInterval + 15*time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				defer func() { w.stop() }()
				if refused, gap := w.load("v1/a", c.size, 10*testInterval); refused > 0 != c.refuses || gap > c.gap {
					t.Errorf("%d appends are refused, and no checkpoint is written for %v", refused, gap)
				}
				w.backUp("b")
				w.load("v1/a", c.size, 3*c.gap)
				w.checkBackups(t, true)
				pass(time.Minute)
				w.checkPublished(t)
			})
		})
	}
}

// Each stream is deleted after 10 s, so all objects become garbage. Deletions are four times as
// slow as flushes.
func TestDeletionsKeepUpWithTheLoadThatIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.restartWith(t, slowDeletes{slow{w.store, &w.pause, &w.denials}}, testInterval)
		refused, backlog, checkpoints := 0, 0, w.flusher.Stats().Checkpoints
		for i := range 90 {
			name := stream.Name(fmt.Sprint("v1/s", i))
			n, _ := w.load(name, 3000, 10*time.Second)
			w.delete(name)
			refused, backlog = refused+n, max(backlog, len(w.group.Garbage()))
		}
		// The load makes 180 objects in one grace period.
		checkpoints = w.flusher.Stats().Checkpoints - checkpoints
		if backlog > 360 || checkpoints < 15 {
			t.Errorf("up to %d objects await deletion; %d checkpoints, %d refused appends", backlog, checkpoints, refused)
		}
	})
}

func TestManyDeletionsDoNotDelayCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.restartWith(t, slowDeletes{slow{w.store, &w.pause, &w.denials}}, testInterval)
		w.create("v1/old", "begin")
		for i := range 100 {
			w.append("v1/old", record(i, 10_000))
			synctest.Wait()
		}
		w.delete("v1/old")
		if _, gap := w.load("v1/a", 10, 5*time.Minute); gap > testInterval+5*time.Second || w.flusher.Stats().Deleted < 100 {
			t.Errorf("no checkpoint for %v; %+v", gap, w.flusher.Stats())
		}
	})
}

func TestANewReplicaIsFlushedUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.load("v1/a", 3000, testInterval)
		added := newOtherGroup(w.budget)
		added.do(stream.Command{Op: stream.OpCreate, Name: "v1/b", Data: record(1, 100), Expiry: stream.Forever()})
		w.flusher.Add(added)
		w.load("v1/a", 3000, testInterval)
		if added.Unflushed() != 0 {
			t.Error("the new replica is not flushed")
		}
	})
}

func TestACompactionIsCommittedUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		quiet := newOtherGroup(w.budget)
		w.flusher.Add(quiet)
		w.load("v1/a", 3000, testInterval)
		quiet.do(stream.Command{Op: stream.OpCreate, Name: "v1/b", Expiry: stream.Forever()})
		compacted := false
		// The turn of the quiet group may follow a compaction that reads the busy one for 26
		// rounds.
		for i := 0; i < 60 && !compacted; i++ {
			before := quiet.Freeze()
			quiet.do(stream.Command{Op: stream.OpAppend, Name: "v1/b", Data: record(i, 100), ContentType: stream.DefaultContentType})
			w.load("v1/a", 1500, 2*testInterval)
			after := quiet.Freeze()
			compacted = len(after.Objects()) < len(before.Objects())
			before.Release()
			after.Release()
		}
		if !compacted {
			t.Error("the small objects of the quiet group are not compacted")
		}
	})
}

// Each group has ten objects with deleted bytes, and a compaction empties two.
func TestGroupsTakeTurnsAtCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.stop()
		w.flusher = cold.NewFlusher(cold.Options{
			Store:          slow{w.store, &w.pause, &w.denials},
			Reader:         cold.NewReader(w.store, 0),
			Budget:         w.budget,
			ObjectBytes:    10_000,
			CompactedBytes: func(uint32) int { return 10_000 },
			Manifest:       &cold.Manifest{Interval: testInterval},
		})
		w.flusher.Claimed(w.store, testStore)
		w.stop = (&node{flusher: w.flusher}).run(t)
		var order []uint32
		groups := []*machineGroup{w.group, newOtherGroup(w.budget)}
		for _, g := range groups {
			w.flusher.Add(g)
			for i := range 20 {
				g.do(stream.Command{Op: stream.OpCreate, Name: stream.Name(fmt.Sprint("v1/s", i)), Data: record(i, 5000), Expiry: stream.Forever()})
				w.flusher.Kick()
				synctest.Wait()
			}
		}
		for _, g := range groups {
			for i := range 10 {
				g.do(stream.Command{Op: stream.OpDelete, Name: stream.Name(fmt.Sprint("v1/s", 2*i))})
			}
			g.recommit(func(c *stream.Command) (bool, error) {
				if c.Op == stream.OpFlush && len(c.Flush.Ranges) > 0 {
					order = append(order, g.id)
				}
				return true, nil
			})
		}
		w.pause.Store(int64(time.Millisecond))
		w.flusher.Scrub()
		pass(time.Minute)
		if len(order) < 10 || strings.Contains(fmt.Sprint(order), "0 0 0 0") {
			t.Errorf("the groups are compacted in the order %v", order)
		}
	})
}

// newOtherGroup returns group 1, whose streams the world does not track.
func newOtherGroup(budget *cold.Budget) *machineGroup {
	g := newMachineGroup(budget)
	g.id, g.machine = 1, stream.NewMachine(1)
	return g
}

// Each checkpoint adds a table, and reads a block of every table before it.
func TestCheckpointsSampleTheirTablesConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.pause.Store(int64(time.Second))
		var delays []time.Duration // from a multiple of the interval to the checkpoint's end
		began := time.Now()
		for i := range 8 {
			w.create(stream.Name(fmt.Sprint("v1/s", i)), "x")
			for seen := w.flusher.Stats().Checkpoints; seen == w.flusher.Stats().Checkpoints; {
				pass(100 * time.Millisecond)
			}
			delays = append(delays, time.Since(began)-time.Duration(i)*testInterval)
		}
		if tables := len(w.rootOf(t).Tables); tables < 6 || delays[7] > delays[2]+2*time.Second {
			t.Errorf("the checkpoints of %d tables end after %v, want no growth", tables, delays)
		}
	})
}
