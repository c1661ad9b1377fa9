package cold_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold"
	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// inWorlds runs a test in a new world for each variant.
func inWorlds(t *testing.T, variants []string, test func(t *testing.T, w *world, variant string)) {
	for _, variant := range variants {
		t.Run(variant, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				defer func() { w.stop() }()
				test(t, w, variant)
			})
		})
	}
}

// stored creates a stream in a checkpoint of its own, and returns the key of an object that has
// only bytes of it.
func (w *world) stored(t *testing.T, name stream.Name) string {
	text := "bytes of " + string(name)
	w.create(name, text+string(record(1, 15_000)))
	pass(2 * testInterval)
	return w.holding(t, text)[0]
}

func (w *world) wantObject(t *testing.T, key string, want bool) {
	t.Helper()
	if _, err := w.store.Stat(t.Context(), key); (err == nil) != want {
		t.Fatalf("%s exists: %v, want %v; %+v", key, err == nil, want, w.flusher.Stats())
	}
}

// takeAway removes an object, and returns a function that puts it back.
func (w *world) takeAway(t *testing.T, key string) func() {
	content, _, err := w.store.Read(t.Context(), key, 1<<20)
	noError(t, errors.Join(err, w.store.Delete(t.Context(), key)))
	return func() { noError(t, w.store.Put(t.Context(), key, content)) }
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) scrubReport(t *testing.T, ticket uint64) cold.ScrubReport {
	t.Helper()
	pass(30 * time.Second)
	r := w.flusher.Scrubbed(ticket)[0]
	if !r.Done {
		t.Fatalf("the scrub is not done: %+v", r)
	}
	return r
}

func TestGateHoldsWhileAnObjectIsMissing(t *testing.T) {
	inWorlds(t, []string{"put back", "deleted", "accepted"}, func(t *testing.T, w *world, end string) {
		garbage, other := w.stored(t, "v1/garbage"), w.stored(t, "v1/other")
		putBack := w.takeAway(t, w.stored(t, "v1/lost"))
		w.delete("v1/garbage")
		pass(3 * testGrace)
		w.stored(t, "v1/later") // checkpoints go on
		if r := w.scrubReport(t, w.flusher.Scrub()); !r.Held || r.Damaged.Count == 0 || w.flusher.Stats().Missing != 1 {
			t.Fatalf("%+v, %+v", r, w.flusher.Stats())
		}
		w.wantObject(t, garbage, true)
		switch end {
		case "put back":
			putBack()
		case "deleted":
			w.delete("v1/lost")
		case "accepted":
			w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		}
		pass(2 * testInterval)
		w.wantObject(t, garbage, false)
		if end == "accepted" {
			w.takeAway(t, other)
			pass(2 * testInterval)
		}
		if held := w.flusher.Stats().Missing > 0; held != (end == "accepted") {
			t.Errorf("held at the end: %v", held)
		}
	})
}

func TestGateKeepsWhatOnlyTheStoreKnowsToBeNeeded(t *testing.T) {
	inWorlds(t, []string{"backup", "unreadable backup", "unreadable child", "wrong pin"}, func(t *testing.T, w *world, by string) {
		key, id := w.stored(t, "v1/a"), manifest.BackupID{Name: "b", Request: "r"}
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		noError(t, err)
		document := "backups/b/r/g00000.json"
		switch by {
		case "wrong pin":
			w.backUpAs(cold.BackupNote{BackupID: id, To: 2})
			fallthrough
		case "backup":
			noError(t, manifest.WriteBackup(t.Context(), w.store, id, &manifest.BackupPart{To: 2, Root: *root}))
		case "unreadable child":
			document = "g00001/root.json"
			fallthrough
		default:
			noError(t, w.store.Put(t.Context(), document, []byte("junk")))
		}
		w.delete("v1/a")
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		if n, s := w.violations.Counts()[invariants.ObjectNeeded], w.flusher.Stats(); n > 0 != (by == "wrong pin") || s.Overdue == 0 {
			t.Errorf("%d violations, %+v", n, s)
		}
		if by == "backup" && !slices.Contains(w.scrubReport(t, w.flusher.Scrub()).Backups, "b") {
			t.Error("a scrub does not name the backup")
		}
		w.takeAway(t, document)
		pass(2 * testInterval)
		w.wantObject(t, key, false)
	})
}

// The parent's state forgets that the object is shared, as after a restore.
func TestGateKeepsWhatAChildsRootNeeds(t *testing.T) {
	inWorlds(t, []string{"all slots"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		key := w.stored(t, "v1/a")
		w.split(w.group, true)
		pass(testGrace)
		state := w.splitOff[0].Freeze()
		w.group.do(stream.Command{Op: stream.OpReturn, Group: 1, Objects: state.Objects()})
		state.Release()
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		if n, s := w.violations.Counts()[invariants.ObjectNeeded], w.flusher.Stats(); n > 0 || s.Overdue == 0 {
			t.Errorf("%d violations, %+v", n, s)
		}
	})
}

func (w *world) backUpAs(n cold.BackupNote) {
	w.group.do(*n.Command(n.Entry()))
	w.flusher.Kick()
}

func TestGateNoticesADamagedBackup(t *testing.T) {
	inWorlds(t, []string{"object", "content", "part"}, func(t *testing.T, w *world, lost string) {
		key, request := w.stored(t, "v1/a"), time.Now().UTC().Format(manifest.RequestTime)
		w.backUpAs(cold.BackupNote{Name: "b", Request: request})
		pass(time.Minute)
		if s := w.flusher.Stats(); s.DamagedBackups != 0 || s.BackupAge != 60 {
			t.Errorf("before the loss: %+v", s)
		}
		w.delete("v1/a")
		if lost == "part" {
			key = "backups/b/" + request + "/g00000.json"
		}
		w.takeAway(t, key)
		if lost == "content" {
			if err := w.store.Put(t.Context(), key, nil); err != nil {
				t.Fatal(err)
			}
		}
		garbage := w.stored(t, "v1/b")
		w.delete("v1/b")
		pass(3 * testGrace)
		w.wantObject(t, garbage, false)
		if s := w.flusher.Stats(); s.DamagedBackups != 1 || s.BackupAge != 0 || s.Missing != 0 {
			t.Errorf("after the loss: %+v", s)
		}
	})
}

// copyStore returns a function that restarts the world on a copy of the store as it is now.
func (w *world) copyStore(t *testing.T) func() {
	rollBack := w.snapshotStore(t)
	return func() {
		w.stop()
		rollBack()
		w.succeed()
		w.restart(t)
	}
}

// snapshotStore returns a function that gives the store the contents that it has now.
func (w *world) snapshotStore(t *testing.T) func() {
	var older []func()
	for _, key := range w.holding(t, "") {
		putBack := w.takeAway(t, key)
		putBack()
		older = append(older, putBack)
	}
	return func() {
		for _, key := range w.holding(t, "") {
			w.takeAway(t, key)
		}
		for _, putBack := range older {
			putBack()
		}
	}
}

func TestGateSavesTheRootsOfAnOlderCopy(t *testing.T) {
	inWorlds(t, []string{"two groups"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		w.split(w.group, false)
		for i := range 20 {
			w.create(stream.Name(fmt.Sprint("v1/s", i)), marker)
		}
		pass(time.Minute)
		revert := w.copyStore(t)
		for i := range 10 {
			w.delete(stream.Name(fmt.Sprint("v1/s", i)))
		}
		w.scrubReport(t, w.flusher.Scrub()) // moves the other streams to new objects
		revert()
		pass(3 * testGrace)
		if s := w.flusher.Stats(); s.Missing == 0 || s.Deleted > 0 || s.Checkpoints < 2 {
			t.Errorf("%+v", s)
		}
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		parts := w.checkBackups(t, true)
		if len(parts) != 2 || len(parts[0])+len(parts[1]) != 20 || !deletion.IsSaved(w.group.Backups()[0].BackupID) {
			t.Errorf("the backups have %q", parts)
		}
		if got := w.flusher.Stats().AutomaticBackups; got != 1 {
			t.Errorf("%d automatic backups are counted, want 1", got)
		}
		w.dropBackups()
		pass(time.Minute)
		if got := w.flusher.Stats().AutomaticBackups; got != 0 {
			t.Errorf("%d automatic backups are counted after their deletion", got)
		}
	})
}

// The copy has no root of the child, and the parent's state lacks nothing.
func TestGateSavesTheRootOfACopyFromBeforeASplit(t *testing.T) {
	inWorlds(t, []string{"all slots"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		w.create("v1/a", marker)
		w.create("v1/b", "other")
		pass(time.Minute)
		key, revert := w.holding(t, marker)[0], w.copyStore(t)
		w.split(w.group, true)
		pass(time.Minute)
		w.delete("v1/b")
		w.scrubReport(t, w.flusher.Scrub()) // moves v1/a to an object of the child
		pass(3 * testGrace)
		w.wantObject(t, key, false)
		revert()
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		parts, err := manifest.ReadBackupParts(t.Context(), w.store, w.group.Backups()[0].BackupID)
		noError(t, errors.Join(err, complete.Check(testStore, parts)))
		if got := w.contents(t, w.rebuild(t, &parts[0].Root)); len(got) != 2 || parts[1].Root.State != nil {
			t.Errorf("the parent's part has %q, and the child's is %+v", got, parts[1])
		}
	})
}

func TestGateCountsOnlyCompleteBackups(t *testing.T) {
	inWorlds(t, []string{"another node leads the child"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		w.split(w.group, false)
		pass(time.Minute)
		w.flusher.Remove(1)
		id := manifest.BackupID{Name: "b", Request: time.Now().UTC().Format(manifest.RequestTime)}
		w.backUpAs(cold.BackupNote{BackupID: id})
		pass(time.Second)
		if s := w.flusher.Stats(); s.BackupAge != 0 || s.DamagedBackups != 0 {
			t.Errorf("without the child's part: %+v", s)
		}
		root, err := manifest.ReadRoot(t.Context(), w.store, 1)
		noError(t, err)
		noError(t, manifest.WriteBackup(t.Context(), w.store, id, &manifest.BackupPart{To: 2, Root: *root}))
		pass(testInterval)
		if s := w.flusher.Stats(); s.BackupAge == 0 {
			t.Errorf("with it: %+v", s)
		}
	})
}

func TestGateChecksAnIdleGroup(t *testing.T) {
	testtier.Large(t)
	inWorlds(t, []string{"no backups"}, func(t *testing.T, w *world, _ string) {
		key := w.stored(t, "v1/a")
		w.restartWith(t, w.store, time.Hour)
		pass(7 * 24 * time.Hour) // until the last rewrite has left no garbage
		w.takeAway(t, key)
		pass(24 * time.Hour)
		if s := w.flusher.Stats(); s.Missing != 1 {
			t.Errorf("%+v", s)
		}
	})
}

// Such a root keeps everything, and an idle group has no other reason to replace it.
func TestGateHasARootWithALostTableReplaced(t *testing.T) {
	inWorlds(t, []string{"missing", "damaged"}, func(t *testing.T, w *world, how string) {
		w.stored(t, "v1/a")
		garbage := w.stored(t, "v1/b")
		w.delete("v1/b")
		pass(testInterval)
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		noError(t, err)
		table := coldobject.ID{Object: root.Tables[len(root.Tables)-1].Blocks[0].Object}.Key()
		w.takeAway(t, table)
		if how == "damaged" {
			noError(t, w.store.Put(t.Context(), table, []byte("junk")))
		}
		pass(3 * testGrace)
		w.wantObject(t, garbage, false)
	})
}

// slowListing delays each listing by a second.
type slowListing struct{ objstore.Store }

func (s slowListing) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	time.Sleep(time.Second)
	return s.Store.List(ctx, prefix)
}

func TestGateTakesNoDeletedBackupForDamaged(t *testing.T) {
	inWorlds(t, []string{"during a gate check"}, func(t *testing.T, w *world, _ string) {
		w.stored(t, "v1/a")
		w.restartWith(t, slowListing{w.store}, testInterval)
		pass(3 * testGrace)
		w.backUp("b")
		for w.group.Backups()[0].To == 0 {
			pass(100 * time.Millisecond)
		}
		note := w.group.Backups()[0]
		note.Gone = true
		w.backUpAs(note)
		for range 50 {
			pass(100 * time.Millisecond)
			if s := w.flusher.Stats(); s.DamagedBackups != 0 {
				t.Fatalf("%+v", s)
			}
		}
	})
}

func TestGateTellsAChildsLostPartFromAnAncestorsDeletedOne(t *testing.T) {
	inWorlds(t, []string{"deleted", "lost"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		w.stored(t, "v1/a")
		var want int64
		if variant == "deleted" { // only in the parent of a younger child
			w.backUp("b")
			pass(time.Minute)
			note := w.group.Backups()[0]
			note.Gone = true
			w.split(w.group, true)
			w.backUpAs(note)
		} else {
			w.split(w.group, true)
			pass(time.Minute)
			w.backUp("b")
			pass(time.Minute)
			w.takeAway(t, manifest.BackupKey(w.group.Backups()[0].BackupID, 1))
			want = 1
		}
		pass(3 * testGrace)
		if s := w.flusher.Stats(); int64(s.DamagedBackups) != want {
			t.Errorf("%+v", s)
		}
	})
}

// longListing takes a second for each object.
type longListing struct{ objstore.Store }

func (s longListing) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range s.Store.List(ctx, prefix) {
			if time.Sleep(time.Second); !yield(object, err) {
				return
			}
		}
	}
}

func TestFlushesGoOnDuringAScanForOrphans(t *testing.T) {
	inWorlds(t, []string{"new leader"}, func(t *testing.T, w *world, _ string) {
		w.create("v1/a", string(record(1, 150_000))) // in 15 objects
		pass(testInterval)
		w.restartWith(t, longListing{w.store}, time.Hour)
		pass(3 * time.Second)
		w.append("v1/a", record(2, 400_000))
		pass(3 * time.Second)
		if left := w.group.Unflushed(); left > testWatermarks.Flush {
			t.Errorf("%d bytes are not flushed", left)
		}
	})
}
