package backup_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// Only the first group has noted the backup.
func TestASavedBackupIsJudgedByItsParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, g := t.Context(), &groups{random: rand.New(rand.NewPCG(1, 0))}
		store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
		if err != nil {
			t.Fatal(err)
		}
		note := cold.BackupNote{Name: "before-loss-20000101T000000Z", Request: "20000101T000000Z", To: 1}
		id := manifest.StoreIdentity{Store: "store", Groups: 3, Epoch: 1}
		if err := errors.Join(manifest.Claim(ctx, store, id), g.Commit(ctx, 0, note.Command(note.Entry()))); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			group    uint32
			missing  int
			complete bool
		}{{0, 0, false}, {1, 0, false}, {2, 0, true}, {2, 1, false}} {
			part := &manifest.BackupPart{Root: manifest.Root{Group: step.group}, To: 1, Missing: step.missing}
			if err := manifest.WriteBackup(ctx, store, note.BackupID, part); err != nil {
				t.Fatal(err)
			}
			all, err := (&backup.Manager{Groups: g, Store: store}).CheckedBackups(ctx)
			if err != nil || len(all) != 1 || all[0].Complete() != step.complete || all[0].Unchecked != "" {
				t.Errorf("after %+v: %+v, %v", step, all, err)
			}
		}
	})
}
