package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/integration/lib/harness"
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

// withBackupInADirectory leaves a stopped node whose dir: store has the backup "b".
func withBackupInADirectory(t *testing.T) (config.Config, written) {
	t.Helper()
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
	return k, all
}

// A named backup comes along when the store changes, and can be restored from the new one alone.
func TestABackupMovesWithItsObjects(t *testing.T) {
	t.Parallel()
	k, all := withBackupInADirectory(t)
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

// The procedure "From one node to three" of the manual. A scrub deletes at once what the member
// would delete in time.
func TestBackupsInADirectorySurviveTheChangeToACluster(t *testing.T) {
	t.Parallel()
	k, all := withBackupInADirectory(t)

	k.Cluster.Listen, k.DrainTimeout = harness.Address(t, "127.0.0.1"), 100*time.Millisecond
	k.Cluster.Peers = config.Peers("1=" + k.Cluster.Listen)
	s := run(t, k)[0]
	s.stores.Wait()
	for name := range all {
		if reply, err := clientOf(s).Delete(t.Context(), name); err != nil || !reply.OK() {
			t.Fatalf("delete %s: %v, %v", name, reply, err)
		}
	}
	out, err := ctl(t, s, "", "scrub")
	if err == nil || !strings.Contains(out, `backup "b" in the directory of node 1`) {
		t.Errorf("scrub: %v\n%s", err, out)
	}
	s.end()
	dir := openStore(t, k.Cold.Store)
	f, err := restore.VerifyDirectory(t.Context(), dir, restore.Scratch{})
	if err != nil || len(f.Backups) != 1 || f.Damage != nil {
		t.Errorf("the directory: %v, %+v", err, f)
	}
	o := restore.Options{Node: node.Options{FS: vfs.OS{}, Dir: t.TempDir()}, Backup: "b", Directory: true}
	plan, err := restore.Prepare(t.Context(), dir, o)
	if err == nil {
		plan.Close()
	}
	if !errors.Is(err, restore.ErrMember) {
		t.Errorf("a restore may take the member's directory over: %v", err)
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
