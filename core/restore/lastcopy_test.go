package restore_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// loseRewritten moves the streams to objects that no backup has, and loses those of group 1.
func loseRewritten(t *testing.T, s shared, n *node.Node) {
	t.Helper()
	audited := n.Cold().Audit
	before := audited.Groups.Objects(1)
	rewrite(t, n)
	for _, id := range audited.Groups.Objects(1) {
		if slices.Contains(before, id) {
			continue
		}
		note := cold.DamageNote{Key: id.Key()}
		err := errors.Join(s.Delete(t.Context(), id.Key()), audited.Commit(t.Context(), 1, note.Add()))
		if err != nil {
			t.Fatal(err)
		}
	}
}

func wantDeletionCheck(t *testing.T, n *node.Node, name string, want error) {
	t.Helper()
	if err := n.Cold().Backups.CheckDeletion(t.Context(), name); !errors.Is(err, want) {
		t.Fatalf("the check before the deletion of %s returns %v, want %v", name, err, want)
	}
}

func TestABackupOfAnAbandonedHistoryIsNoOtherCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := beforeRewrite(t, s, faultfs.New())
		extend := func(history string) {
			for i := range 45 {
				add(t, n, i, history)
			}
			backUp(t, n, history)
		}
		backUp(t, n, "common")
		extend("abandoned")
		closeNode(t, n)
		n = restored(t, s, restore.Options{Backup: "common"})
		defer closeNode(t, n)
		extend("continued")
		loseRewritten(t, s, n)
		wantDeletionCheck(t, n, "continued", audit.ErrLastCopy)
		wantDeletionCheck(t, n, "abandoned", nil)
		wantDeletionCheck(t, n, "common", nil)
	})
}

// A repair uses each part of a backup, and each block of its tables, by itself.
func TestADamagedBackupMayHaveTheLastCopy(t *testing.T) {
	for _, fault := range []string{"part", "table"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShared(t)
				n := beforeRewrite(t, s, faultfs.New())
				defer closeNode(t, n)
				for i := 45; i < 51; i++ { // for a further table
					create(t, n, i)
				}
				backUp(t, n, "b")
				id := manifest.BackupID{Name: "b", Request: "r-b"}
				part, err := manifest.ReadBackup(t.Context(), s, id, 1)
				if err != nil || len(part.Root.Tables) < 2 {
					t.Fatalf("want a part with several tables, got %+v, %v", part, err)
				}
				loseRewritten(t, s, n)
				wantDeletionCheck(t, n, "b", audit.ErrLastCopy)
				key := manifest.BackupKey(id, 2)
				if fault == "table" {
					newest := part.Root.Tables[len(part.Root.Tables)-1]
					key = coldobject.ID{Group: 1, Object: newest.Blocks[0].Object}.Key()
				}
				if err := s.Put(t.Context(), key, []byte("rot")); err != nil {
					t.Fatal(err)
				}
				wantDeletionCheck(t, n, "b", audit.ErrLastCopy)
			})
		})
	}
}

// lateGroups delays the commits of all groups but the first.
type lateGroups struct{ backup.Groups }

func (g lateGroups) Commit(ctx context.Context, group uint32, c *stream.Command) error {
	if group != 0 {
		time.Sleep(10 * time.Second)
	}
	return g.Groups.Commit(ctx, group, c)
}

// Group 0 drops its note with its part, so for a while no note says that the backup is deleted.
func TestAHalfDeletedBackupIsNoOtherCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := beforeRewrite(t, s, faultfs.New())
		defer closeNode(t, n)
		backUp(t, n, "monday")
		backUp(t, n, "tuesday")
		loseRewritten(t, s, n)
		backups, done := n.Cold().Backups, make(chan error)
		late := &backup.Manager{Groups: lateGroups{backups.Groups}, Store: s, Kick: backups.Kick}
		go func() { done <- late.DeleteUnlessLastCopy(t.Context(), "monday") }()
		time.Sleep(time.Second)
		backups.Kick()
		time.Sleep(5 * time.Second)
		second := backups.DeleteUnlessLastCopy(t.Context(), "tuesday")
		if first := <-done; first != nil || !errors.Is(second, audit.ErrLastCopy) {
			t.Errorf("the deletions returned %v and %v, want success and a refusal", first, second)
		}
	})
}

// Unlike a restore, a rollback reuses offsets. One that copies the old files over the store leaves
// the later backups there.
func TestABackupFromBeforeARollbackIsNoOtherCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		closeNode(t, beforeRewrite(t, s, disk))
		oldFiles, oldDisk := contentsOf(t, s), disk.KillClone()
		extend := func(disk *faultfs.FS, history string) *node.Node {
			n := open(t, s.options(t, disk))
			for i := range 45 {
				add(t, n, i, history)
			}
			backUp(t, n, history)
			return n
		}
		closeNode(t, extend(disk, "abandoned"))
		for key, content := range oldFiles {
			if err := s.Put(t.Context(), key, []byte(content)); err != nil {
				t.Fatal(err)
			}
		}
		n := extend(oldDisk, "continued")
		defer closeNode(t, n)
		loseRewritten(t, s, n)
		wantDeletionCheck(t, n, "continued", audit.ErrLastCopy)
		wantDeletionCheck(t, n, "abandoned", nil)
	})
}

func TestABackupFromBeforeARestoreIsAnotherCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := beforeRewrite(t, s, faultfs.New())
		backUp(t, n, "before")
		closeNode(t, n)
		n = restored(t, s, restore.Options{Backup: "before"})
		defer closeNode(t, n)
		backUp(t, n, "after")
		loseRewritten(t, s, n)
		wantDeletionCheck(t, n, "after", nil)
	})
}
