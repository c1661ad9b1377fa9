package restore_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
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
			got, _, failed := restore.NewestBackup(t.Context(), s)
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

func TestAReusedNameMeansItsLastBackupWhateverTheClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies, clock := newShared(t), newShared(t), time.Now()
		n := open(t, s.options(t, faultfs.New()))
		defer func() { closeNode(t, n) }()
		create(t, n, 0)
		var request string
		for _, text := range []string{" first", " second"} {
			add(t, n, 0, text)
			clock = clock.Add(-time.Hour)
			request = backup.NewRequest(clock)
			err := n.Cold().Backups.CreateBackup(t.Context(), "daily", request)
			time.Sleep(10 * time.Second)
			_, failed := restore.CopyBackup(t.Context(), s, copies, "daily")
			if err := errors.Join(err, failed, n.Cold().Backups.DeleteUnlessLastCopy(t.Context(), "daily")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
		}
		if c, err := restore.CopyBackup(t.Context(), copies, newShared(t), "daily"); err != nil || c.Fallback != "" {
			t.Errorf("a copy falls back to %q: %v", c.Fallback, err)
		}
		closeNode(t, n)
		n = restored(t, copies, restore.Options{Backup: "daily"})
		if got, _ := content(t, n, name(0)); got != "kept 0 first second" {
			t.Errorf("the restored stream has %q", got)
		}
		if _, err := manifest.ReadBackup(t.Context(), copies, manifest.BackupID{Name: "daily", Request: request}, 0); err != nil {
			t.Errorf("the last backup has lost its name: %v", err)
		}
	})
}

func TestANewerBackupThatLacksAPartIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "first")
		backUp(t, n, "second")
		closeNode(t, n)
		ids, err := manifest.Backups(t.Context(), s, 1)
		if err == nil {
			err = s.Delete(t.Context(), manifest.BackupKey(ids[1], 1))
		}
		got, passedOver, failed := restore.NewestBackup(t.Context(), s)
		if err := errors.Join(err, failed); err != nil || got != "first" || !slices.Equal(passedOver, []string{"second"}) {
			t.Errorf("the newest backup is %q, after %q: %v", got, passedOver, err)
		}
	})
}

// contested is a store that another cluster claims just before the caller does.
type contested struct {
	objstore.Conditional
	winner manifest.StoreIdentity
}

func (c contested) Create(ctx context.Context, key string, data ...[]byte) (objstore.Version, error) {
	if err := manifest.Claim(ctx, c.Conditional, c.winner); err != nil {
		return "", err
	}
	return c.Conditional.Create(ctx, key, data...)
}

func TestTheLoserOfADestinationGetsAdviceForACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		backUp(t, n, "b")
		closeNode(t, n)
		winner, err := manifest.ReadIdentity(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}
		winner.Store = "other"
		_, err = restore.CopyBackup(t.Context(), s, contested{newShared(t), winner}, "b")
		if !errors.Is(err, manifest.ErrForeign) || !strings.HasSuffix(err.Error(), "another prefix for the copy") {
			t.Errorf("got %v", err)
		}
	})
}
