package restore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// The clock goes back before each backup, and no stream changes.
func TestTheNewestBackupDoesNotDependOnClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, clock := newShared(t), faultfs.New(), time.Now()
		n := open(t, s.options(t, disk))
		defer func() { closeNode(t, n) }()
		backUpEarlier := func(name string) {
			t.Helper()
			clock = clock.Add(-time.Hour)
			err := n.Cold().Backups.CreateBackup(t.Context(), name, backup.NewRequest(clock))
			time.Sleep(10 * time.Second)
			got, failed := restore.NewestBackup(t.Context(), s)
			if err := errors.Join(err, failed); err != nil || got != name {
				t.Errorf("the newest backup is %q, want %q: %v", got, name, err)
			}
		}
		old := manifest.BackupID{Name: "old", Request: "19900101T000000Z"}
		create(t, n, 0)
		backUpEarlier("first")
		backUpEarlier("second")
		closeNode(t, n)
		n = open(t, s.options(t, disk))
		backUpEarlier("restarted")
		closeNode(t, n)
		n = restored(t, s, restore.Options{Backup: "first"})
		backUpEarlier("restored")
		if err := s.Put(t.Context(), manifest.BackupKey(old, 0), []byte("damage")); err != nil {
			t.Fatal(err)
		}
		backUpEarlier("beside-damage")
	})
}
