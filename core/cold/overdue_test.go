package cold_test

import (
	"strings"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// wantOverdue checks the gauge and the warning. An empty cause means that no object is overdue.
func (w *world) wantOverdue(t *testing.T, cause string) {
	t.Helper()
	objects, got := w.flusher.Stats().Overdue, w.flusher.OverdueCause()
	if (objects > 0) != (cause != "") || (got != "") != (cause != "") || !strings.Contains(got, cause) {
		t.Errorf("%d objects are overdue because of %q, want %q", objects, got, cause)
	}
}

func TestAWarningNamesWhyObjectsAreOverdue(t *testing.T) {
	testtier.Large(t)
	const patience = 11 * time.Minute
	for cause, obstruct := range map[string]func(*testing.T, *world){
		"":                                  func(t *testing.T, w *world) { w.backUpAlone(t, "b") },
		"the record of a backup is damaged": func(t *testing.T, w *world) { w.backUpAs(cold.BackupNote{}) },
		`backup "b" cannot be read`: func(t *testing.T, w *world) {
			part, _ := w.backUpAlone(t, "b")
			w.withhold(t, part.Root.Keys()[0], errArchived)
		},
		`the deletion of backup "b" is unfinished`: func(t *testing.T, w *world) {
			w.backUpAlone(t, "b")
			w.withhold(t, manifest.BackupsPrefix, errDenied)
			w.dropBackups()
		},
		"on hold": func(t *testing.T, w *world) { w.takeAway(t, w.stored(t, "v1/lost")) },
		`backup "b" in the store`: func(t *testing.T, w *world) {
			noError(t, w.store.Put(t.Context(), "backups/b/r/g00000.json", []byte("junk")))
		},
		"the store fails": func(t *testing.T, w *world) { w.withhold(t, w.drop(t), errDenied) },
		"no checkpoint succeeds": func(t *testing.T, w *world) {
			w.drop(t)
			w.withhold(t, manifest.RootKey(0), errDenied)
			pass(patience + testGrace)
		},
	} {
		inWorlds(t, []string{cause}, func(t *testing.T, w *world, _ string) {
			obstruct(t, w)
			w.drop(t)
			pass(2*testGrace + patience)
			w.wantOverdue(t, cause)
		})
	}
}

func TestAnUnfinishedBackupMakesOnlyUnneededObjectsOverdue(t *testing.T) {
	inWorlds(t, []string{"unfinished"}, func(t *testing.T, w *world, _ string) {
		w.backUpAlone(t, "complete")
		pass(2 * testGrace)
		w.group.recommit(refuseNotes)
		w.backUp("a")
		pass(time.Hour)
		if n := w.flusher.Stats().Overdue; n != 1 {
			t.Errorf("%d objects are overdue, want only the one with the former metadata entries", n)
		}
		w.wantOverdue(t, `backup "a" is unfinished`)
		w.group.recommit(nil)
		pass(2 * testGrace)
		w.wantOverdue(t, "")
	})
}

func TestFrequentElectionsMakeObjectsOverdue(t *testing.T) {
	inWorlds(t, []string{"restarts"}, func(t *testing.T, w *world, _ string) {
		key := w.drop(t)
		restart := func() {
			w.succeed()
			w.restart(t)
			pass(testGrace / 2)
		}
		restart()
		w.wantOverdue(t, "")
		w.stop()
		pass(25 * time.Hour)
		restart()
		w.wantOverdue(t, "elections or restarts")
		pass(testGrace)
		w.wantObject(t, key, false)
		w.wantOverdue(t, "")
		w.drop(t)
		restart()
		w.wantOverdue(t, "")
	})
}

// Each leader outlasts the grace period, but not that of a backup that is deleted before the leader
// may read it.
func TestElectionsDuringTheGraceOfUnreadBackupsMakeObjectsOverdue(t *testing.T) {
	inWorlds(t, []string{"rotation"}, func(t *testing.T, w *world, _ string) {
		key := w.drop(t)
		lead := func(backup string) {
			w.backUp(backup)
			pass(time.Second)
			w.succeed()
			w.restart(t)
			pass(testGrace * 3 / 4)
			w.dropBackup(backup)
			pass(testGrace * 3 / 4)
		}
		lead("a")
		w.wantOverdue(t, "")
		w.stop()
		pass(25 * time.Hour)
		w.restart(t)
		lead("b")
		w.wantObject(t, key, true)
		w.wantOverdue(t, "elections or restarts")
		pass(2 * testGrace)
		w.wantObject(t, key, false)
		w.wantOverdue(t, "")
	})
}

// An idle group must clear the record too, although it writes no checkpoint.
func TestALastingLeaderEndsTheWaitOfAnIdleGroup(t *testing.T) {
	inWorlds(t, []string{"idle"}, func(t *testing.T, w *world, _ string) {
		w.backUpAlone(t, "b")
		w.succeed()
		w.restart(t)
		pass(testGrace / 2)
		during := w.root(t, 0).Waiting
		pass(testGrace)
		if after := w.root(t, 0).Waiting; during == 0 || after != 0 {
			t.Errorf("the root has waited since %d, and then since %d", during, after)
		}
	})
}

func TestALongIntervalDoesNotDelayErasure(t *testing.T) {
	inWorlds(t, []string{"a year"}, func(t *testing.T, w *world, _ string) {
		w.create("v1/gone", marker)
		w.create("v1/kept", "kept")
		pass(2 * testInterval)
		w.restartWith(t, w.store, 365*24*time.Hour)
		w.delete("v1/gone")
		pass(cold.DefaultEraseWithin)
		if keys := w.holding(t, marker); len(keys) > 0 {
			t.Errorf("%v have deleted bytes", keys)
		}
	})
}

// refuseNotes refuses changes of metadata entries, as a full disk does.
func refuseNotes(c *stream.Command) (applied bool, err error) {
	if c.Op == stream.OpMetadata {
		return false, group.ErrNoSpace
	}
	return true, nil
}
