package cold_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// An object whose last piece never comes must not outlive its streams, although the group is idle.
func TestAnUnfinishedObjectIsDeleted(t *testing.T) {
	for name, tc := range map[string]struct {
		failure   error
		newLeader bool
	}{
		"unknown outcome": {errPerhaps, false},
		"full disk":       {group.ErrNoSpace, false}, // a known outcome
		"new leader":      {errPerhaps, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				defer func() { w.stop() }()
				var object uint64
				w.group.view(func(*stream.Machine) { w.group.flushRanges = 1 })
				w.group.recommit(func(c *stream.Command) (applied bool, err error) {
					if c.Flush != nil && object == 0 && c.Flush.More {
						object = c.Flush.Object
					} else if object != 0 {
						return false, tc.failure
					}
					return true, nil
				})
				names := []stream.Name{"v1/a", "v1/b", "v1/c"}
				for _, name := range names {
					w.create(name, fmt.Sprint("bytes of ", name))
				}
				pass(2 * testInterval)
				for _, name := range names {
					w.delete(name)
				}
				w.group.view(func(m *stream.Machine) {
					if object == 0 || !m.Refers(object) {
						t.Errorf("object %d is not unfinished", object)
					}
				})
				if tc.newLeader {
					w.stop()
					w.stop = nil
					w.group.succeed(true)
				}
				w.group.recommit(nil)
				if w.stop == nil {
					w.restart(t)
				}
				pass(10 * testGrace)
				if _, err := w.store.Stat(t.Context(), coldobject.ID{Object: object}.Key()); err == nil {
					t.Error("the object still exists")
				}
				w.checkPublished(t)
			})
		})
	}
}

// slowPieces is a group whose log takes five seconds for each range of a commit.
type slowPieces struct{ *machineGroup }

func (g slowPieces) Commit(_ context.Context, f stream.Flush) error {
	for {
		var piece stream.Flush
		g.view(func(m *stream.Machine) { piece, f = m.NextPiece(f, 1) })
		time.Sleep(5 * time.Second)
		if err := g.propose(stream.Command{Op: stream.OpFlush, Flush: &piece}); err != nil || !piece.More {
			return err
		}
	}
}

// Without a manifest, other nodes get a minute to finish their reads of an object that a compaction
// has emptied. A commit in many pieces must not use up that time.
func TestAnEmptiedObjectOutlastsASlowCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.stop()
		w.flusher = cold.NewFlusher(cold.Options{
			Store: w.store, Reader: cold.NewReader(w.store, 0), Budget: w.budget, ObjectBytes: 1 << 20,
			Compact: &cold.Compaction{Interval: time.Minute, Shared: true},
		})
		w.flusher.Add(slowPieces{w.group})
		defer (&node{flusher: w.flusher}).run(t)()
		for i := range 20 {
			w.create(stream.Name(fmt.Sprint("v1/kept", i)), "bytes that compaction moves")
		}
		w.create("v1/gone", "begin")
		w.append("v1/gone", record(1, 250_000)) // passes the flush watermark
		pass(5 * time.Minute)
		state := w.group.Freeze()
		old := coldobject.ID{Object: state.Flushed("v1/kept0").Extents[0].Object}
		state.Release()

		w.delete("v1/gone")
		w.flusher.CatchUp(time.Now().Add(-2 * day)) // begins a search for deleted bytes
		for deadline := time.Now().Add(time.Hour); w.group.Refers(old.Object); pass(time.Second) {
			if time.Now().After(deadline) {
				t.Fatal("the stale object is not compacted")
			}
		}
		pass(50 * time.Second)
		w.wantObject(t, old.Key(), true)
		pass(5 * time.Minute)
		w.wantObject(t, old.Key(), false)
	})
}
