package server

import (
	"errors"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/core/cold/manifest"
	"ursula/core/node/restore"
)

// A backup that one member is asked for has the parts of all groups, of every leader, without
// waiting for the next checkpoint.
func TestAllMembersMakeABackup(t *testing.T) {
	t.Parallel()
	store := inS3(t)
	servers := run(t, trio(t, func() config.Config {
		k := plain(t)
		k.Groups, k.Cold.Store, k.Cold.Interval = 6, store, 24*time.Hour
		return k
	})...)
	port := servers[1].node.Cold().Backups
	if err := port.CreateBackup(t.Context(), "b", "r1"); err != nil {
		t.Fatal(err)
	}
	awaitBackup(t, port, func(all []admin.Backup) bool { return len(all) == 1 && all[0].Complete() })
	if err := port.CreateBackup(t.Context(), "b", "r1"); err != nil {
		t.Errorf("the same request again: %v", err)
	}
	if err := port.CreateBackup(t.Context(), "b", "r2"); !errors.Is(err, manifest.ErrBackupExists) {
		t.Errorf("another backup of that name: %v", err)
	}
	if err := port.DeleteBackup(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	awaitBackup(t, port, func(all []admin.Backup) bool { return len(all) == 0 })
	if err := port.DeleteBackup(t.Context(), "b"); !errors.Is(err, manifest.ErrNoBackup) {
		t.Errorf("a backup that is gone: %v", err)
	}
}

// A named backup comes along when the store changes, and can be restored from the new one alone.
func TestABackupMovesWithItsObjects(t *testing.T) {
	t.Parallel()
	k, all := smallHot(plain(t)), make(written)
	k.Cold.Store.URL = "dir:" + t.TempDir()
	s := run(t, k)[0]
	all.appendTo(t, clientOf(s))
	port := s.node.Cold().Backups
	if err := port.CreateBackup(t.Context(), "b", "r1"); err != nil {
		t.Fatal(err)
	}
	awaitBackup(t, port, func(all []admin.Backup) bool { return len(all) == 1 && all[0].Complete() })
	s.end()
	k.Cold.Store.URL = "dir:" + t.TempDir()
	all.moveTo(t, k)
	store, err := coldstore.Open(t.Context(), k.Cold.Store)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if f, err := restore.Verify(t.Context(), store); err != nil || len(f.Backups) != 1 || f.Damage != nil {
		t.Errorf("the new store: %v, %+v", err, f)
	}
}

func awaitBackup(t *testing.T, port admin.Backups, reached func([]admin.Backup) bool) {
	t.Helper()
	for look := time.Tick(10 * time.Millisecond); ; <-look {
		all, err := port.Backups(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if reached(all) {
			return
		}
	}
}
