package cold_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/manifest"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// awaitStall returns once the proposal that stallAt has selected is late.
func (w *world) awaitStall(t *testing.T) {
	t.Helper()
	for began := time.Now(); !w.group.isStalled(); pass(100 * time.Millisecond) {
		if time.Since(began) > 2*testInterval {
			t.Fatal("no proposal was selected")
		}
	}
}

// If the next checkpoint began before the flush is applied, the state would ignore that
// checkpoint's range, and take the object that the root names for garbage.
func TestALateFlushLeavesTheRootIntact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.createManyStreams(t)
		w.create("v1/a", "first")
		w.group.stallAt(func(c *stream.Command) bool { return c.Op == stream.OpFlush })
		w.awaitStall(t)
		w.append("v1/a", []byte("second"))
		w.awaitCheckpoint(t, 2*testInterval)
		// This flush includes the unflushed bytes of v1/a.
		w.create("v1/b", string(record(1, 10_000)))
		for i := range 10 {
			pass(testInterval)
			w.create(stream.Name(fmt.Sprint("v1/other", i)), "")
		}
		pass(10 * testGrace)
		w.checkPublished(t)
		if n := w.violations.Counts()[invariants.ObjectNeeded]; n > 0 {
			t.Errorf("the gate had to refuse %d deletions", n)
		}
	})
}

// If the part were written again before the note is applied, the note would have the bound of the
// replaced part.
func TestALateNoteKeepsTheObjectsOfItsBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", "first")
		w.group.stallAt(func(c *stream.Command) bool {
			return c.Op == stream.OpMetadata && !bytes.Contains(c.Metadata.Sets[0].Value, []byte(`"to":0`))
		})
		w.backUp("b")
		w.awaitStall(t)
		w.append("v1/a", []byte("second"))
		pass(time.Minute)
		n := w.group.Backups()[0]
		if part, err := manifest.ReadBackup(t.Context(), w.store, n.BackupID, 0); err != nil || part.To != n.To {
			t.Fatalf("the note has the bound %x, and the part is %+v, %v", n.To, part, err)
		}
		w.delete("v1/a")
		pass(time.Hour)
		w.checkBackups(t, true)
	})
}

func TestAGroupStartsNoJobUntilAnUnknownOutcomeIsSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		synctest.Wait()
		jobs := 0
		w.group.recommit(func(c *stream.Command) (bool, error) {
			if c.Op != stream.OpFlush || len(c.Flush.Ranges) > 0 {
				jobs++
			}
			return false, errPerhaps
		})
		w.create("v1/a", string(record(1, 30_000)))
		synctest.Wait()
		w.backUp("b")
		pass(time.Hour)
		w.group.recommit(nil)
		if jobs != 1 {
			t.Errorf("%d proposals besides fences", jobs)
		}
		pass(31 * time.Second)
		w.checkPublished(t)
		w.checkBackups(t, true)
	})
}

// A full disk has only a small reserve for commands such as a fence.
func TestARefusedNoteNeedsNoFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		synctest.Wait()
		w.group.recommit(func(c *stream.Command) (bool, error) {
			if c.Op != stream.OpMetadata {
				t.Errorf("operation %d is proposed", c.Op)
			}
			return false, group.ErrNoSpace
		})
		w.backUp("b")
		pass(time.Minute)
	})
}
