package restore_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// withoutStreams returns a store with the backups "old" and "young", which are two restores apart.
// Its only cold objects are those with metadata entries.
func withoutStreams(t *testing.T) shared {
	t.Helper()
	s := newShared(t)
	n := open(t, s.options(t, faultfs.New()))
	backUp(t, n, "old")
	for range 2 {
		closeNode(t, n)
		n = restored(t, s, restore.Options{Force: true})
		checkpoint()
	}
	backUp(t, n, "young")
	closeNode(t, n)
	return s
}

// restoreAndIdle restores a backup in place, and lets the node delete all that it takes for
// unneeded.
func restoreAndIdle(t *testing.T, s shared, backup string) {
	t.Helper()
	o := restore.Options{Node: s.options(t, faultfs.New()), Backup: backup, Force: true}
	o.Node.CheckpointGrace = time.Minute
	if _, err := restore.Restore(t.Context(), s, o); err != nil {
		t.Fatal(err)
	}
	n := open(t, o.Node)
	time.Sleep(5 * time.Minute)
	closeNode(t, n)
}

// A restore claims the roots with term 0, and they stay so until its node starts.
func TestRootsThatARestoreHasClaimedAreKeptWhole(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := withoutStreams(t)
		restoreAndIdle(t, s, "old") // so that no other backup needs the objects of the roots
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New()), Force: true}); err != nil {
			t.Fatal(err)
		}
		restoreAndIdle(t, s, "old")
		verify(t, s)
	})
}

// A store of copies has no roots that could tell the term.
func TestARestoreInACopyBeginsAboveTheTermsOfAllBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies := withoutStreams(t), newShared(t)
		copyBackup(t, s, copies, "old")
		copyBackup(t, s, copies, "young")
		restoreAndIdle(t, copies, "old")
		term := func(s shared) uint64 {
			root, err := manifest.ReadRoot(t.Context(), s, 0)
			if err != nil {
				t.Fatal(err)
			}
			return root.Term
		}
		if term(copies) <= term(s) {
			t.Errorf("the restored node has term %d, and a backup has objects of term %d", term(copies), term(s))
		}
	})
}

func TestABackupKeepsMetadataAboveItsStoredBound(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := withoutStreams(t)
		restoreAndIdle(t, s, "old")
		for g := range uint32(3) {
			root, err := manifest.ReadRoot(t.Context(), s, g)
			if err != nil {
				t.Fatal(err)
			}
			part := &manifest.BackupPart{Root: *root, To: root.Metadata - 1}
			if err := manifest.WriteBackup(t.Context(), s, manifest.BackupID{Name: "low", Request: "r"}, part); err != nil {
				t.Fatal(err)
			}
		}
		restoreAndIdle(t, s, "")
		verify(t, s)
	})
}
