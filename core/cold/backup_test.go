package cold_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// backUp asks for a backup, unless there is one of that name.
func (w *world) backUp(name string) {
	w.requests++
	n := cold.BackupNote{Name: name, Request: fmt.Sprint("r", w.requests)}
	for _, g := range w.groups() {
		g.do(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
			Checks: []stream.MetadataCheck{{Key: n.Entry().Key}}, Sets: []stream.MetadataSet{n.Entry()},
		}})
	}
	w.flusher.Kick()
}

// dropBackups has all backups deleted.
func (w *world) dropBackups() {
	for _, g := range w.groups() {
		for _, n := range g.Backups() {
			n.Gone = true
			g.do(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{Sets: []stream.MetadataSet{n.Entry()}}})
		}
	}
	w.flusher.Kick()
}

// contents reads all streams of a state.
func (w *world) contents(t tester, m *stream.Machine) map[stream.Name]string {
	t.Helper()
	contents := make(map[stream.Name]string)
	w.read(t, m, func(s span) { contents[s.name] += string(bytes.Join(s.parts, nil)) })
	return contents
}

// checkBackups wants everything in the backups to be there, and all of them to be made.
func (w *world) checkBackups(t tester, all bool) (contents []map[stream.Name]string) {
	t.Helper()
	for _, g := range w.groups() {
		for _, n := range g.Backups() {
			if n.To == 0 && !all {
				continue
			}
			part, err := manifest.ReadBackup(t.Context(), w.store, n.BackupID, g.id)
			if errors.Is(err, objstore.ErrNotFound) && g.inherited(n) {
				continue
			}
			if err != nil || n.To == 0 {
				t.Fatalf("backup %+v of group %d: %v", n, g.id, err)
			}
			contents = append(contents, w.contents(t, w.rebuild(t, &part.Root)))
		}
	}
	return contents
}

// What a backup has stays, after changes of the group and of its leader, and goes with
// the backup.
func TestABackupKeepsWhatItHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		for _, name := range []stream.Name{"v1/a", "v1/b"} {
			w.create(name, "begin")
			w.append(name, record(1, 30_000))
		}
		w.backUp("first")
		synctest.Wait()
		var want map[stream.Name]string
		w.group.view(func(m *stream.Machine) { want = w.contents(t, m) })
		for i := range 30 {
			w.delete("v1/a")
			w.create("v1/b", "again")
			w.append("v1/b", record(i, 3000))
			time.Sleep(testInterval)
			if i%10 == 5 {
				w.group.succeed(true)
				w.restart(t)
			}
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if got := w.checkBackups(t, true); len(got) != 1 || !maps.Equal(got[0], want) {
			t.Errorf("the backup has other streams: %.100q", got)
		}
		w.dropBackups()
		time.Sleep(time.Hour)
		synctest.Wait()
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
	})
}

// keepsBackups is a store that may not delete the parts of backups.
type keepsBackups struct{ objstore.Conditional }

func (s keepsBackups) Delete(ctx context.Context, key string) error {
	if strings.HasPrefix(key, manifest.BackupsPrefix) {
		return objstore.ErrUnavailable
	}
	return s.Conditional.Delete(ctx, key)
}

func TestABackupThatCannotBeDeletedStopsNoCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.flusher.Claimed(keepsBackups{w.store}, testStore)
		w.backUp("b")
		synctest.Wait()
		w.dropBackups()
		w.create("v1/a", "acknowledged")
		pass(time.Minute)
		w.checkPublished(t)
	})
}

func TestABackupThatCannotBeDeletedStopsNoOtherBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.flusher.Claimed(keepsBackups{w.store}, testStore)
		w.backUp("a")
		w.backUp("b")
		pass(time.Minute)
		w.dropBackups()
		w.backUp("c")
		pass(5 * time.Minute)
		if notes := w.group.Backups(); len(notes) != 3 || notes[2].To == 0 {
			t.Errorf("the backups are %+v", notes)
		}
	})
}

func TestABackupSaysDamagedOnlyOnceTheDamageIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		key := w.stored(t, "v1/a")
		var accepts atomic.Bool
		w.recordDamage = func(_ context.Context, notes []cold.DamageNote) error {
			if !accepts.Load() {
				return errFault
			}
			for _, n := range notes {
				w.group.do(*n.Add())
			}
			return nil
		}
		w.takeAway(t, key)
		w.succeed()
		w.restart(t)
		w.backUp("b")
		pass(time.Minute)
		note := w.group.Backups()[0]
		w.wantObject(t, manifest.BackupKey(note.BackupID, 0), false)
		if note.To != 0 {
			t.Fatalf("before the damage is listed, the note is %+v", note)
		}
		accepts.Store(true)
		pass(5 * time.Minute)
		note, listed := w.group.Backups()[0], w.group.Damage()
		if note.FirstMissing != key || len(listed) != 1 || listed[0].Key != key {
			t.Errorf("the note is %+v, and the list has %+v", note, listed)
		}
	})
}

func TestARefusedNoteStopsNeitherCheckpointsNorDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.backUp("b")
		synctest.Wait()
		w.create("v1/a", string(record(1, 30_000)))
		pass(time.Minute)
		w.group.recommit(func(c *stream.Command) (bool, error) {
			if c.Op == stream.OpMetadata {
				return false, group.ErrNoSpace
			}
			return true, nil
		})
		w.dropBackups()
		w.delete("v1/a")
		w.create("v1/b", "")
		pass(5 * testGrace)
		w.checkPublished(t)
		if deleted := w.flusher.Stats().Deleted; deleted < 3 {
			t.Errorf("%d objects are deleted", deleted)
		}
	})
}

func TestDamagedResponsesDamageNoBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.succeed()
		w.restartOn(t, &objstoretest.Noisy{Conditional: w.store, Flips: 3})
		w.create("v1/a", "acknowledged")
		pass(time.Minute)
		w.backUp("b")
		pass(time.Minute)
		if notes := w.group.Backups(); len(notes) != 1 || notes[0].To == 0 || notes[0].Missing > 0 {
			t.Errorf("the backups are %+v", notes)
		}
	})
}

// A restore has claimed the root and kept the backup, and the old cluster has not noticed yet.
func TestAReplacedClusterDeletesNoBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.backUp("b")
		pass(time.Minute)
		part, restored := manifest.BackupKey(w.group.Backups()[0].BackupID, 0), testStore
		restored.Epoch++
		_, err := manifest.NewWriter(w.store, restored, 0).Claim(t.Context(), 1)
		noError(t, err)
		w.dropBackups()
		pass(time.Minute)
		w.wantObject(t, part, true)
	})
}
