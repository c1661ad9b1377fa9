package restore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/backup"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

func backUp(t *testing.T, n *node.Node, name string) {
	t.Helper()
	if err := n.Cold().Backups.CreateBackup(t.Context(), name, "r-"+name); err != nil {
		t.Fatal(err)
	}
	// Allow for a few steps, each of which may wait for a group's log, or for the root of a new
	// group.
	for range 60 {
		time.Sleep(time.Second)
		synctest.Wait()
		all, err := n.Cold().Backups.Backups(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if i := slices.IndexFunc(all, func(b backup.Status) bool { return b.Name == name }); i >= 0 && all[i].Groups == all[i].Of {
			return
		}
	}
	t.Fatalf("backup %s is not made", name)
}

func split(t *testing.T, n *node.Node, group uint32, all bool) {
	t.Helper()
	if _, err := n.Splitter().Split(t.Context(), group, all); err != nil {
		t.Fatal(err)
	}
}

// restored is a node that was made from a store.
func restored(t *testing.T, from shared, o restore.Options) *node.Node {
	t.Helper()
	on := from
	if to, ok := o.To.(shared); ok {
		on = to
	}
	o.Node = on.options(t, faultfs.New())
	if _, err := restore.Restore(t.Context(), from, o); err != nil {
		t.Fatal(err)
	}
	return open(t, o.Node)
}

// A backup outlives the streams that it has, the restore of an older one, and splits of its groups.
// It has all streams, also if it is made while groups split.
func TestBackupsAreRestored(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		split(t, n, 2, false)
		backUp(t, n, "old")
		split(t, n, 0, false)
		split(t, n, 1, true)
		for i := range 30 {
			if err := n.Delete(t.Context(), name(i)); err != nil {
				t.Fatal(err)
			}
		}
		create(t, n, 40)
		split(t, n, 2, true)
		backUp(t, n, "young")
		verify(t, s)
		time.Sleep(3 * time.Hour)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := restore.CopyBackup(t.Context(), s, copies, "old"); err != nil {
			t.Fatal(err)
		}
		if again, err := restore.CopyBackup(t.Context(), s, copies, "old"); err != nil || again.Bytes != 0 {
			t.Errorf("the second copy took %d bytes, %v", again.Bytes, err)
		}

		for _, from := range []shared{s, copies} {
			n = restored(t, from, restore.Options{Backup: "old"})
			time.Sleep(3 * time.Hour)
			synctest.Wait()
			for i := range 30 {
				want := fmt.Sprint("kept ", i)
				if i == 3 {
					want += "lost" // by the last checkpoint, but not by the backup
				}
				if got, _ := content(t, n, name(i)); got != want {
					t.Errorf("%s has %q", name(i), got)
				}
			}
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		n = restored(t, s, restore.Options{Backup: "young", To: newShared(t)})
		defer func() { _ = n.Close() }()
		if got, _ := content(t, n, name(40)); got != "kept 40" {
			t.Errorf("the younger backup has %q", got)
		}
	})
}

// The objects of a copied backup are orphans to the cluster that has deleted the backup.
func TestACopyIsRefusedAsTheStoreOfItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies, disk := newShared(t), newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		backUp(t, n, "b")
		if _, err := restore.CopyBackup(t.Context(), s, copies, "b"); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(n.Cold().Backups.DeleteBackup(t.Context(), "b"), n.Delete(t.Context(), name(0)), n.Close()); err != nil {
			t.Fatal(err)
		}
		o := copies.options(t, disk)
		var fatal atomic.Value
		o.OnFatal = func(err error) { fatal.Store(err) }
		n = open(t, o)
		time.Sleep(3 * time.Hour)
		_ = n.Close()
		if err, _ := fatal.Load().(error); !errors.Is(err, manifest.ErrForeign) || !strings.Contains(err.Error(), "copied backups") {
			t.Errorf("the node goes on: %v", err)
		}
		for _, o := range []restore.Options{{Backup: "b", To: newShared(t)}, {Backup: "b"}} {
			n = restored(t, copies, o)
			time.Sleep(time.Minute)
			if got, _ := content(t, n, name(0)); got != "kept 0" {
				t.Errorf("the copy has %q", got)
			}
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestBackupsThatCannotBeUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, used := newShared(t), newShared(t)
		for _, store := range []shared{s, used} {
			n := open(t, store.options(t, faultfs.New()))
			fill(t, n)
			backUp(t, n, "b")
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "other"}
		if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, manifest.ErrNoBackup) || !strings.Contains(err.Error(), "other backups: b") {
			t.Errorf("restored a backup that is not there: %v", err)
		}
		if _, err := restore.CopyBackup(t.Context(), s, used, "b"); !errors.Is(err, manifest.ErrForeign) {
			t.Errorf("copied into another store: %v", err)
		}
		if _, err := restore.CopyBackup(t.Context(), s, s, "b"); !errors.Is(err, manifest.ErrForeign) {
			t.Errorf("copied into the same store: %v", err)
		}
		copies := newShared(t)
		if _, err := restore.CopyBackup(t.Context(), s, copies, "b"); err != nil {
			t.Fatal(err)
		}
		if err := deletion.BackupPart(t.Context(), copies, manifest.BackupID{Name: "b", Request: "r-b"}, 2); err != nil {
			t.Fatal(err)
		}
		if _, err := restore.Restore(t.Context(), copies, restore.Options{Node: o.Node, Backup: "b"}); !errors.Is(err, restore.ErrIncomplete) {
			t.Errorf("restored a part of a backup: %v", err)
		}
		if _, err := restore.Restore(t.Context(), copies, restore.Options{Node: o.Node}); err == nil {
			t.Error("restored copies of backups without one's name")
		}
	})
}

// expectWhole checks that a store has exactly the named backups, with all their objects.
func expectWhole(t *testing.T, s shared, names ...string) {
	t.Helper()
	all, err := restore.ListBackups(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	var whole []string
	for _, b := range all {
		if b.Partial || b.Unreadable != nil || len(b.Missing) > 0 {
			t.Errorf("backup %s is broken: %+v", b.Name, b)
		}
		whole = append(whole, b.Name)
	}
	if slices.Sort(whole); !slices.Equal(whole, names) {
		t.Errorf("the store has the backups %v, want %v", whole, names)
	}
}

// restoreAndSweep restores a store in place, calls use, and runs the node until it has deleted what
// it takes for unneeded. A veto of the deletion gate fails the test, because it would hide a wrong
// pin.
func restoreAndSweep(t *testing.T, from objstore.Conditional, backup string, use func(*node.Node)) {
	t.Helper()
	o := restore.Options{Backup: backup, Node: shared{from}.options(t, faultfs.New())}
	o.Node.CheckpointGrace = time.Minute
	if _, err := restore.Restore(t.Context(), from, o); err != nil {
		t.Fatal(err)
	}
	n := open(t, o.Node)
	use(n)
	time.Sleep(5 * time.Minute)
	synctest.Wait()
	if overdue := n.Stats().Flush.OverdueUnpinned; overdue > 0 {
		t.Errorf("%d objects are due for deletion, and remain", overdue)
	}
	closeNode(t, n)
}

func copyBackup(t *testing.T, from, to shared, name string) {
	t.Helper()
	if _, err := restore.CopyBackup(t.Context(), from, to, name); err != nil {
		t.Fatal(err)
	}
}

// A store of copies has no roots, so only a backup's parts show which group numbers are taken.
func TestASplitAfterARestoreReusesNoGroupOfANewerBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "old")
		split(t, n, 0, false)
		backUp(t, n, "young")
		closeNode(t, n)
		copyBackup(t, s, copies, "old")
		copyBackup(t, s, copies, "young")
		restoreAndSweep(t, copies, "old", func(n *node.Node) { split(t, n, 0, false) })
		expectWhole(t, copies, "old", "young")
	})
}

// copiedTwice returns a store with two copied backups that are named daily.
func copiedTwice(t *testing.T) shared {
	s, copies := newShared(t), newShared(t)
	n := open(t, s.options(t, faultfs.New()))
	for i := range 2 {
		create(t, n, i)
		err := n.Cold().Backups.CreateBackup(t.Context(), "daily", fmt.Sprint("r", i))
		checkpoint()
		copyBackup(t, s, copies, "daily")
		if err := errors.Join(err, n.Cold().Backups.DeleteBackup(t.Context(), "daily"), n.Delete(t.Context(), name(i))); err != nil {
			t.Fatal(err)
		}
		checkpoint()
	}
	closeNode(t, n)
	return copies
}

func TestTheFallbackToAnOlderBackupIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		contents := contentsOf(t, copiedTwice(t))
		check := func(name, want string) {
			t.Helper()
			from, to := storeWith(t, contents), newShared(t)
			if c, err := restore.CopyBackup(t.Context(), from, newShared(t), name); err != nil || c.Fallback != want {
				t.Errorf("copy of %s: %+v, %v", name, c, err)
			}
			o := restore.Options{Backup: name, To: to, Node: to.options(t, faultfs.New())}
			if r, err := restore.Restore(t.Context(), from, o); err != nil || r.Fallback != want {
				t.Errorf("restore of %s: %+v, %v", name, r, err)
			}
		}
		check("daily", "")
		delete(contents, "backups/daily/r1/g00002.json")
		check("daily", "daily-r0")
		check("daily-r0", "")
	})
}

// A group has one note for each name, and a store of copies may have several backups of one name.
func TestARestoreKeepsAnEarlierBackupOfTheSameName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		copies := copiedTwice(t)
		restoreAndSweep(t, copies, "daily", func(n *node.Node) { expect(t, n, 1, "kept 1") })
		expectWhole(t, copies, "daily", "daily-r0")
	})
}

// A group that has given all its slots away may lack its part, while the child's part needs its
// objects.
func TestABackupWithoutThePartOfAParentKeepsItsObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "a")
		create(t, n, 40)
		for i := range 30 {
			add(t, n, i, "more")
		}
		checkpoint()
		split(t, n, 0, true)
		time.Sleep(time.Second) // or the backup may overtake the split
		backUp(t, n, "b")
		closeNode(t, n)
		copies := newShared(t)
		copyBackup(t, s, copies, "a")
		copyBackup(t, s, copies, "b")
		if err := deletion.BackupPart(t.Context(), copies, manifest.BackupID{Name: "b", Request: "r-b"}, 0); err != nil {
			t.Fatal(err)
		}
		restoreAndSweep(t, copies, "a", func(n *node.Node) {
			if all, err := n.Cold().Backups.Backups(t.Context()); err != nil || len(all) != 2 || !all[1].Damaged() {
				t.Errorf("the node lists %+v, %v", all, err)
			}
		})
		const lost = "backups/b/r-b/g00000.json"
		if err := copies.Put(t.Context(), lost, []byte(contentsOf(t, s)[lost])); err != nil {
			t.Fatal(err)
		}
		expectWhole(t, copies, "a", "b")
	})
}

// A cluster is set back to a backup, and is lost before one group has replaced the checkpoint from
// before that.
func TestARestoreReportsAGroupThatAnEarlierRestoreHasSetBack(t *testing.T) {
	for _, backup := range []string{"b", ""} {
		synctest.Test(t, func(t *testing.T) {
			s := newShared(t)
			n := open(t, s.options(t, faultfs.New()))
			fill(t, n)
			backUp(t, n, "b")
			for i := range 30 {
				add(t, n, i, "undone")
			}
			time.Sleep(time.Minute)
			closeNode(t, n)
			o := restore.Options{Node: s.options(t, faultfs.New()), Backup: backup}
			if _, err := restore.Restore(t.Context(), s, o); err != nil {
				t.Fatal(err)
			}
			const key = "g00001/root.json"
			claimed, _, err := s.Read(t.Context(), key, manifest.MaxRoot)
			if err != nil {
				t.Fatal(err)
			}
			n = open(t, o.Node)
			time.Sleep(21 * time.Second)
			closeNode(t, n)
			if err := s.Put(t.Context(), key, claimed); err != nil {
				t.Fatal(err)
			}
			p, err := restore.Prepare(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New())})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if mixed := backup != ""; errors.Is(p.CheckLosses(), restore.ErrIncomplete) != mixed {
				t.Errorf("after a restore of %q, the losses are %v", backup, p.Losses)
			}
		})
	}
}
