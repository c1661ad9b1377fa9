package cold_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/deletion"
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
