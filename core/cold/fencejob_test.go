package cold_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/stream"
)

// slowSweeps calls its hooks before and after each proposal of Sweep.
type slowSweeps struct {
	*machineGroup
	before, after func()
}

func (g *slowSweeps) Sweep(ctx context.Context, objects []uint64) error {
	g.before()
	defer g.after()
	return g.machineGroup.Sweep(ctx, objects)
}

// A fence's number is garbage between its two commands, but no object has that number.
func TestAFenceDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.stop()
		w.flusher = cold.NewFlusher(cold.Options{
			Store: w.store, Reader: cold.NewReader(w.store, 0), Budget: w.budget, ObjectBytes: 10_000,
			Compact: &cold.Compaction{Interval: time.Hour},
		})
		sweeps := make(chan struct{}, 100)
		w.flusher.Add(&slowSweeps{machineGroup: w.group, after: func() {}, before: func() {
			sweeps <- struct{}{}
			w.flusher.Kick() // the replica has applied the fence's flush
			time.Sleep(10 * time.Millisecond)
		}})
		w.stop = (&node{flusher: w.flusher}).run(t)
		w.create("v1/a", "x")
		pass(day + 2*time.Hour)
		if deleted := w.flusher.Stats().Deleted; deleted != 0 || len(sweeps) != 1 {
			t.Errorf("one fence causes %d deletions and %d calls of Sweep, want 0 and 1", deleted, len(sweeps))
		}
	})
}

// The deleted bytes share an object with the root's full table, so only the root names that object.
// The node loses its leadership as each day's fence is applied, and soon regains it.
func TestAnErasureScanAfterALostClaimCoversTheTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.stop()
		w.group.succeed(true)
		w.flusher = cold.NewFlusher(cold.Options{
			Store: w.store, Reader: cold.NewReader(w.store, 0), Budget: w.budget, ObjectBytes: 100_000,
			Manifest: &cold.Manifest{Interval: time.Hour, Grace: time.Hour, Rewrite: 100 * day},
		})
		w.flusher.Claimed(w.store, testStore)
		today := time.Now().Truncate(day)
		w.flusher.Add(&slowSweeps{machineGroup: w.group, before: func() {}, after: func() {
			if now := time.Now().Truncate(day); now.After(today) {
				today = now
				w.group.succeed(false)
				w.flusher.Kick()
				time.Sleep(time.Millisecond)
				time.AfterFunc(time.Minute, func() {
					w.group.succeed(true)
					w.flusher.Kick()
				})
			}
		}})
		w.create("v1/gone", marker+string(record(1, 1000)))
		for i := range 200 { // so that the deletion's table is not merged into the full one
			w.create(stream.Name(fmt.Sprint("v1/s", i)), "")
		}
		w.stop = (&node{flusher: w.flusher}).run(t)
		pass(3 * time.Hour)
		w.delete("v1/gone")
		pass(cold.DefaultEraseWithin + 6*time.Hour)
		if left := w.holding(t, marker); len(left) > 0 {
			t.Errorf("deleted bytes are in %q", left)
		}
	})
}
