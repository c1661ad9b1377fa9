package cold_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/integration/lib/testtier"
)

// The leader remembers a newer root than the store has.
func TestGateSavesTheRootOfAStoreThatGoesBackInUse(t *testing.T) {
	inWorlds(t, []string{"same term"}, func(t *testing.T, w *world, _ string) {
		w.create("v1/a", marker)
		w.create("v1/b", "other")
		pass(time.Minute)
		key, rollBack := w.holding(t, marker)[0], w.snapshotStore(t)
		w.delete("v1/b")
		w.scrubReport(t, w.flusher.Scrub()) // moves v1/a to a new object
		rollBack()
		w.stored(t, "v1/later")
		pass(3 * testGrace)
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		w.wantObject(t, key, true)
		if parts := w.checkBackups(t, true); len(parts) != 1 || len(parts[0]) != 2 || w.outdated != nil {
			t.Errorf("the backups have %q; outdated: %v", parts, w.outdated)
		}
	})
}

// firstGetsFail is a store with a short outage.
type firstGetsFail struct {
	objstore.Store
	left atomic.Int32
}

func (s *firstGetsFail) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if s.left.Add(-1) >= 0 {
		return 0, objstore.ErrUnavailable
	}
	return s.Store.Get(ctx, key, dst, offset)
}

func TestGateSavesARootAfterAFailedProbe(t *testing.T) {
	inWorlds(t, []string{"only appends are lost"}, func(t *testing.T, w *world, _ string) {
		w.stored(t, "v1/a")
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		noError(t, err)
		state := w.group.Freeze()
		defer state.Release()
		for failures := int32(1); failures <= 4; failures++ {
			store := &firstGetsFail{Store: w.store}
			store.left.Store(failures)
			m := deletion.Manifest{Objects: store, Documents: w.store, Identity: testStore}
			got, err := m.Endangered(t.Context(), root, append(state.Objects(), w.group.NextObject()))
			if !got && (err == nil || failures == 1) { // an error puts the checkpoint off
				t.Errorf("after %d failures, endangered: %v, %v", failures, got, err)
			}
		}
	})
}

// The parent lacks nothing, and has an orphan with the only bytes of its child's stream.
func TestGateSavesTheRootOfAnIncompleteCopy(t *testing.T) {
	variants := []string{"bytes before the split", "table before the split", "bytes after the split", "table after the split"}
	inWorlds(t, variants, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		w.create("v1/a", marker)
		w.create("v1/b", "other")
		pass(time.Minute)
		key, lost, group := w.holding(t, marker)[0], w.stored(t, "v1/c"), uint32(0)
		split := func() {
			w.split(w.group, true)
			pass(time.Minute)
		}
		if strings.Contains(variant, "after") {
			split()
			group = 1
		}
		if strings.HasPrefix(variant, "table") {
			root, err := manifest.ReadRoot(t.Context(), w.store, group)
			noError(t, err)
			lost = coldobject.ID{Group: group, Object: root.Tables[len(root.Tables)-1].Blocks[0].Object}.Key()
		}
		putBack := w.takeAway(t, lost)
		revert := w.copyStore(t)
		putBack()
		if group == 0 {
			split()
		}
		w.delete("v1/b")
		w.delete("v1/c")
		w.scrubReport(t, w.flusher.Scrub()) // moves v1/a to an object of the child
		pass(3 * testGrace)
		w.wantObject(t, key, false)
		revert()
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		if s := w.flusher.Stats(); s.Missing == 0 || s.DamagedBackups != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestGateLimitsTheBackupsOfIncompleteRoots(t *testing.T) {
	inWorlds(t, []string{"whole", "incomplete"}, func(t *testing.T, w *world, variant string) {
		if key := w.stored(t, "v1/a"); variant == "incomplete" {
			w.takeAway(t, key)
		}
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		noError(t, err)
		m := deletion.Manifest{Objects: w.store, Documents: w.store, Identity: testStore}
		for n := range 17 {
			if got, err := m.Endangered(t.Context(), root, []uint64{w.group.NextObject()}); got != (n < 16 || variant == "whole") || err != nil {
				t.Fatalf("with %d backups, endangered: %v, %v", n, got, err)
			}
			id := manifest.BackupID{Name: fmt.Sprint("before-loss-", n), Request: fmt.Sprint(n)}
			noError(t, manifest.WriteBackup(t.Context(), w.store, id, &manifest.BackupPart{}))
		}
	})
}

// The parent lacks nothing, and no root of its child says that an orphan has the only bytes of a
// stream.
func TestGateKeepsTheBytesOfAChildWithoutARoot(t *testing.T) {
	testtier.Slow(t)
	variants := []string{
		"before the split", "before the split, in use", "root lost", "root lost, in use", "both roots lost", "root lost, whole",
		"before the split, silent former store", "root lost, silent former store",
	}
	inWorlds(t, variants, func(t *testing.T, w *world, variant string) {
		is := func(s string) bool { return strings.Contains(variant, s) }
		defer w.beat(t)()
		w.create("v1/a", marker)
		w.create("v1/b", "other")
		pass(time.Minute)
		key, rollBack := w.holding(t, marker)[0], w.snapshotStore(t)
		w.split(w.group, true)
		pass(time.Minute)
		if is("lost") {
			rollBack = w.snapshotStore(t)
		}
		w.delete("v1/b")
		w.scrubReport(t, w.flusher.Scrub()) // moves v1/a to an object of the child
		pass(3 * testGrace)
		w.wantObject(t, key, false)
		if !is("in use") {
			w.stop()
		}
		if !is("whole") {
			rollBack()
		}
		if is("lost") {
			w.takeAway(t, "g00001/root.json")
		}
		if is("both") {
			w.takeAway(t, "g00000/root.json")
		}
		if is("silent") { // until the next restart, which gives it up
			w.succeed()
			w.restartOn(t, partlyMoved{w.store, nil, true})
			pass(3 * testGrace)
			w.wantObject(t, key, true)
		}
		if is("in use") { // the idle child notices nothing, and the heartbeat lists it
			w.group.succeed(true)
			w.flusher.Kick()
		} else {
			w.succeed()
			w.restart(t)
		}
		pass(3 * testGrace)
		w.stored(t, "v1/later")
		pass(3 * testGrace)
		w.wantObject(t, key, !is("whole"))
		// The case "lost, silent" looks like a healthy change of store.
		saved, unsaved := w.group.Backups(), is("whole") || is("lost, silent")
		if s := w.flusher.Stats(); (s.Missing == 0) != is("whole") || (len(saved) == 0) != unsaved {
			t.Fatalf("backups %v; %+v", saved, s)
		}
		w.scrubReport(t, w.flusher.Scrub()) // must end, since it names the damaged streams
		w.wantObject(t, key, !is("whole"))
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		pass(3 * testGrace)
		w.wantObject(t, key, !unsaved)
		if s := w.flusher.Stats(); s.Missing != 0 {
			t.Errorf("the hold goes on: %+v", s)
		}
		if is("before") {
			part, err := manifest.ReadBackup(t.Context(), w.store, saved[0].BackupID, 0)
			noError(t, err)
			if got := w.contents(t, w.rebuild(t, &part.Root)); !strings.Contains(got["v1/a"], marker) {
				t.Errorf("the backup has %q", got)
			}
		}
	})
}

// emptyFormer is a store whose former store has no objects, and may stop answering.
type emptyFormer struct {
	objstore.Store
	down atomic.Bool
}

func (s *emptyFormer) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	return partlyMoved{s.Store, nil, s.down.Load()}.Get(ctx, key, dst, offset)
}

func (s *emptyFormer) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return partlyMoved{s.Store, nil, s.down.Load()}.List(ctx, prefix)
}

// What a parent has learned about its child says nothing about a later loss, for which the child
// saves no root.
func TestGateChecksAChildAgainAfterALaterLoss(t *testing.T) {
	inWorlds(t, []string{"found intact", "loss accepted", "loss undone"}, func(t *testing.T, w *world, earlier string) {
		defer w.beat(t)()
		store := &emptyFormer{Store: w.store}
		w.restartOn(t, store)
		w.create("v1/a", marker)
		w.create("v1/b", "other")
		pass(time.Minute)
		key := w.holding(t, marker)[0]
		w.split(w.group, true)
		pass(time.Minute)
		rollBack := w.snapshotStore(t)
		w.delete("v1/b")
		w.scrubReport(t, w.flusher.Scrub()) // moves v1/a to an object of the child
		pass(3 * testGrace)
		w.wantObject(t, key, false)
		if earlier == "loss accepted" {
			w.takeAway(t, w.stored(t, "v1/lost"))
			w.succeed()
			w.restartOn(t, store)
			w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
			pass(3 * testGrace)
		}
		if earlier == "loss undone" { // the same object will be lost again
			state := w.groups()[1].Freeze()
			putBack := w.takeAway(t, coldobject.Of(1, state.Objects()[0]).Key())
			state.Release()
			w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
			putBack()
			w.scrubReport(t, w.flusher.Scrub())
		}
		store.down.Store(true)
		rollBack()
		w.takeAway(t, "g00001/root.json")
		w.succeed()
		w.flusher.Kick()
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		store.down.Store(false)
		pass(3 * testGrace)
		w.wantObject(t, key, true)
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		w.wantObject(t, key, false)
	})
}

// The parent has nothing to delete when the loss is accepted.
func TestGateRemembersTheAcceptedLossOfAChild(t *testing.T) {
	inWorlds(t, []string{"later garbage"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		shared := w.stored(t, "v1/a")
		w.split(w.group, true)
		pass(3 * testGrace)
		w.takeAway(t, w.stored(t, "v1/lost"))
		w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		w.delete("v1/a")
		pass(5 * testGrace)
		w.wantObject(t, shared, false)
	})
}

func TestAFalseNotFoundLeavesNoBackup(t *testing.T) {
	inWorlds(t, []string{"one denial"}, func(t *testing.T, w *world, _ string) {
		w.stored(t, "v1/a")
		w.denials.Store(1)
		w.stored(t, "v1/b")
		w.stored(t, "v1/c")
		ids, err := manifest.Backups(t.Context(), w.store, 1)
		if len(ids) > 0 || err != nil || w.denials.Load() > 0 {
			t.Errorf("backups: %v, %v; %d denials are left", ids, err, w.denials.Load())
		}
	})
}
