package cold_test

import (
	"fmt"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/integration/lib/testtier"
)

// rotate makes backups for the given time, and deletes each when the next one is written.
func (w *world) rotate(every, length time.Duration) {
	for i := range int(length / every) {
		w.backUp(fmt.Sprint("rotated", i))
		pass(every / 2)
		w.dropBackup(fmt.Sprint("rotated", i-1))
		pass(every / 2)
	}
}

// drop creates and deletes a stream, and returns an object of it that the root no longer needs.
func (w *world) drop(t *testing.T) (key string) {
	key = w.stored(t, "v1/dropped")
	w.delete("v1/dropped")
	pass(2 * testInterval)
	return key
}

func TestFrequentBackupsDoNotStopDeletions(t *testing.T) {
	inWorlds(t, []string{"same leader", "new leader"}, func(t *testing.T, w *world, leader string) {
		key := w.drop(t)
		if leader == "new leader" {
			w.backUp("rotated-1")
			pass(time.Second)
			w.succeed()
			w.restart(t)
		}
		w.rotate(testGrace/6, testGrace+2*testInterval)
		w.wantObject(t, key, false)
	})
}

func TestObjectsOutliveTheirBackupByTheGracePeriod(t *testing.T) {
	testtier.Large(t)
	cases := []string{"read", "unread", "only in the store", "election before", "election after", "split", "scrub"}
	inWorlds(t, cases, func(t *testing.T, w *world, c string) {
		defer w.beat(t)()
		key := w.stored(t, "v1/a")
		stored := manifest.BackupID{Name: "b", Request: "r"}
		if c == "only in the store" {
			part := &manifest.BackupPart{To: w.group.NextObject(), Root: *w.root(t, 0)}
			noError(t, manifest.WriteBackup(t.Context(), w.store, stored, part))
		} else {
			w.backUp("b")
		}
		pass(time.Second)
		w.delete("v1/a")
		pass(testGrace - time.Second)
		if c != "unread" {
			pass(2 * testGrace)
		}
		if c == "election before" {
			w.succeed()
			w.restart(t)
			pass(testGrace - time.Second)
		}
		if c == "only in the store" {
			w.backUpAs(cold.BackupNote{BackupID: stored, Gone: true})
		}
		w.dropBackups()
		pass(time.Second)
		switch c {
		case "election after":
			w.succeed()
			w.restart(t)
		case "split":
			w.split(w.group, false)
		case "scrub":
			w.scrubReport(t, w.flusher.Scrub())
			w.wantObject(t, key, false)
			return
		}
		w.rotate(testGrace/6, testGrace-testGrace/6)
		pass(testGrace/6 - 2*time.Second)
		w.wantObject(t, key, true)
		w.dropBackups()
		pass(3 * testInterval)
		w.wantObject(t, key, false)
	})
}

// A former leader of release 0.2 overwrites a part unconditionally, with an earlier root.
func TestALatePartOfAFormerLeaderKeepsItsObjects(t *testing.T) {
	inWorlds(t, []string{"0.2"}, func(t *testing.T, w *world, _ string) {
		key := w.stored(t, "v1/a")
		late := &manifest.BackupPart{To: w.group.NextObject(), Root: *w.root(t, 0)}
		w.delete("v1/a")
		pass(2 * testInterval)
		w.stop()
		w.backUp("b")
		w.succeed()
		w.restart(t)
		pass(testGrace - time.Second)
		id := w.group.Backups()[0].BackupID
		noError(t, manifest.WriteBackup(t.Context(), w.store, id, late))
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		if s := w.flusher.Stats(); s.Overdue != 0 {
			t.Errorf("only the gate keeps the object: %+v", s)
		}
	})
}

// The scrub never ends, and its command has long given up when the backup is deleted.
func TestAnAbandonedScrubLeavesTheGracePeriodOfBackups(t *testing.T) {
	inWorlds(t, []string{"undeletable object"}, func(t *testing.T, w *world, _ string) {
		_, key := w.backUpAlone(t, "b")
		w.withhold(t, w.drop(t), errDenied)
		w.flusher.Scrub()
		pass(3 * testGrace)
		w.dropBackups()
		pass(testGrace - time.Second)
		w.wantObject(t, key, true)
	})
}
