package cold_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/coldobject/coldobjecttest"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const marker = "ERASE-ME"

// holding returns the keys of the objects that contain a text.
func (w *world) holding(t tester, text string) (keys []string) {
	t.Helper()
	for object, err := range w.store.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		content, _, err := w.store.Read(t.Context(), object.Key, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		if coldobjecttest.Contains(content, text) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

// dropBackup has one backup deleted.
func (w *world) dropBackup(name string) {
	for _, g := range w.groups() {
		for _, n := range g.Backups() {
			n.Gone = n.Name == name
			if n.Gone {
				g.do(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{Sets: []stream.MetadataSet{n.Entry()}}})
			}
		}
	}
	w.flusher.Kick()
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// With rotating backups there is always one backup. A deleted stream must leave with the last one
// that has it, also if its object is shared between the groups of a split.
func TestRotatingBackupsReleaseDeletedStreams(t *testing.T) {
	testtier.Slow(t)
	for splits := range 3 {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			defer func() { w.stop() }()
			defer w.beat(t)()
			w.rewrite = 30 * time.Minute // the digest in an entry has the stream's last bytes
			for i := range 8 {
				w.create(stream.Name(fmt.Sprint("v1/gone", i)), marker)
			}
			pass(time.Minute)
			for range splits {
				w.split(w.groups()[len(w.splitOff)], false)
				pass(time.Minute)
			}
			w.backUp("b0")
			pass(time.Minute)
			for i := range 8 {
				w.delete(stream.Name(fmt.Sprint("v1/gone", i)))
			}
			for i := 1; i <= 3; i++ {
				w.create(stream.Name(fmt.Sprint("v1/kept", i)), "kept")
				w.succeed()
				w.restart(t)
				pass(time.Hour)
				if kept := len(w.holding(t, marker)) > 0; kept != (i == 1) {
					t.Fatalf("%d splits, before backup %d: the deleted bytes are kept: %v", splits, i, kept)
				}
				w.backUp(fmt.Sprint("b", i))
				pass(time.Minute)
				w.checkBackups(t, true)
				w.dropBackup(fmt.Sprint("b", i-1))
			}
		})
	}
}

// While a store moves, parts of a backup may arrive late. A part that is not there must not count
// as one that needs nothing.
func TestABackupThatCannotBeReadKeepsItsObjects(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", marker)
		w.backUp("b")
		pass(time.Second)
		want, id := w.checkBackups(t, true), w.group.Backups()[0].BackupID
		part, err := manifest.ReadBackup(t.Context(), w.store, id, 0)
		if err := errors.Join(err, deletion.BackupPart(t.Context(), w.store, id, 0)); err != nil {
			t.Fatal(err)
		}
		w.delete("v1/a")
		w.succeed()
		w.restart(t)
		pass(time.Hour)
		if err := manifest.WriteBackup(t.Context(), w.store, id, part); err != nil {
			t.Fatal(err)
		}
		pass(time.Hour)
		if got := w.checkBackups(t, true); !slices.EqualFunc(got, want, maps.Equal) {
			t.Errorf("the backup has %q, and had %q", got, want)
		}
	})
}

func TestAFormerLeaderCannotReplaceAPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.stop()
		id := manifest.BackupID{Name: "b", Request: "r"}
		for _, step := range []struct {
			to   uint64
			want error
		}{{5, nil}, {9, nil}, {7, objstore.ErrConflict}} {
			if err := manifest.AdvanceBackup(t.Context(), w.store, id, &manifest.BackupPart{To: step.to}); !errors.Is(err, step.want) {
				t.Errorf("part up to %d: %v, want %v", step.to, err, step.want)
			}
		}
		if part, err := manifest.ReadBackup(t.Context(), w.store, id, 0); err != nil || part.To != 9 {
			t.Errorf("the store has %+v, %v", part, err)
		}
	})
}

// A backup notes the objects that are missing. Missing tables are written again instead.
func TestABackupNotesMissingObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/victim", marker)
		w.create("v1/gone", "x")
		pass(time.Minute)
		w.delete("v1/gone")
		pass(time.Minute)
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		if err != nil {
			t.Fatal(err)
		}
		table := root.Tables[len(root.Tables)-1].Blocks[0].Object
		note := func(name, key string) cold.BackupNote {
			if err := w.store.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
			w.backUp(name)
			pass(time.Minute)
			notes := w.group.Backups()
			return notes[len(notes)-1]
		}
		if n := note("a", coldobject.ID{Object: table}.Key()); n.To == 0 || n.Missing != 0 {
			t.Errorf("without a table: %+v", n)
		}
		w.checkBackups(t, true)
		data := w.holding(t, marker)[0]
		if n := note("b", data); n.To == 0 || n.Missing != 1 || n.FirstMissing != data {
			t.Errorf("without %s: %+v", data, n)
		}
	})
}
