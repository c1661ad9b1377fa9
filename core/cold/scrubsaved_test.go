package cold_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/group"
)

// lateAdoption delays or refuses the notes of saved backups until the given time.
type lateAdoption struct {
	*machineGroup
	until  time.Time
	refuse bool
}

func (g *lateAdoption) NoteBackup(ctx context.Context, n cold.BackupNote) error {
	if wait := time.Until(g.until); wait > 0 && deletion.IsSaved(n.BackupID) {
		if g.refuse {
			return group.ErrNoSpace
		}
		time.Sleep(wait)
	}
	return g.machineGroup.NoteBackup(ctx, n)
}

// Another node has saved the roots, so the scrub's own gate check is the first to find the backup.
// No veto names it, because a named backup keeps the same objects.
func TestAScrubNamesASavedBackupThatIsNotAdoptedYet(t *testing.T) {
	inWorlds(t, []string{"slow note", "refused note"}, func(t *testing.T, w *world, variant string) {
		const setup = 2*testInterval + 5*time.Second
		w.succeed()
		w.flusher.Add(&lateAdoption{w.group, time.Now().Add(setup + 15*time.Second), variant == "refused note"})
		w.stored(t, "v1/a")
		w.backUp("a")
		pass(5 * time.Second)
		m := deletion.Manifest{Objects: w.store, Documents: w.store, Identity: testStore}
		saved, err := m.SaveRoots(t.Context(), w.root(t, 0), time.Now())
		noError(t, err)
		w.delete("v1/a")
		got := w.scrub(t)[0].Backups
		if want := []string{"a", saved.Name}; !slices.Equal(slices.Sorted(slices.Values(got)), want) {
			t.Errorf("the scrub names the backups %q, want %q", got, want)
		}
	})
}

// slowTable omits an object from listings, so that gate checks probe it. The probe takes all the
// time that a gate check has for backups.
type slowTable struct {
	objstore.Store
	key string
}

func (s slowTable) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix) {
			if o.Key != s.key && !yield(o, err) {
				return
			}
		}
	}
}

func (s slowTable) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if key == s.key && len(dst) == 1 {
		time.Sleep(61 * time.Second)
	}
	return s.Store.Get(ctx, key, dst, offset)
}

// The scrub has nothing to delete, so no withheld object makes it wait for further gate checks.
func TestAScrubNamesASavedBackupThatIsNotReadYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.stored(t, "v1/a")
		w.backUpAs(cold.BackupNote{Name: "a", Request: "1"})
		pass(time.Second)
		part, err := manifest.ReadBackup(t.Context(), w.store, w.group.Backups()[0].BackupID, 0)
		noError(t, err)
		w.delete("v1/a")
		w.scrub(t)
		w.succeed()
		w.restartOn(t, slowTable{w.store, part.Root.Keys()[0]})
		pass(20 * time.Minute)
		want := []string{"a"}
		for _, request := range []string{"2", "3", "4", "5"} {
			id := manifest.BackupID{Name: "before-loss-" + request, Request: request}
			noError(t, manifest.WriteBackup(t.Context(), w.store, id, part))
			want = append(want, id.Name)
		}
		ticket := w.flusher.Scrub()
		var got []cold.ScrubReport
		for range 1000 {
			pass(time.Second)
			got = w.flusher.Scrubbed(ticket)
		}
		if len(got) != 1 || !got[0].Done || !slices.Equal(slices.Sorted(slices.Values(got[0].Backups)), want) {
			t.Errorf("the scrub reports %+v, want the backups %q", got, want)
		}
	})
}
