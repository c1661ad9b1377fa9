package restore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/manifest"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// Groups 0, 3 and 4 have no slots. Group 3 writes no part, because it had none at the restore.
func TestABackupNeedsThePartsOfGroupsWithoutSlots(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		s := on(t, disk)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		for _, g := range []uint32{0, 3} {
			split(t, n, g, true)
			checkpoint()
		}
		closeNode(t, n)
		n = restored(t, s, restore.Options{})
		split(t, n, 4, true)
		checkpoint()
		backUp(t, n, "b")
		split(t, n, 1, false) // its child needs no part
		checkpoint()
		closeNode(t, n)
		expectWhole(t, s, "b")
		for _, g := range []int{0, 1, 4, 5} {
			s := on(t, disk.KillClone())
			if err := s.Delete(t.Context(), fmt.Sprintf("backups/b/r-b/g%05d.json", g)); err != nil {
				t.Fatal(err)
			}
			if all, err := restore.ListBackups(t.Context(), s); err != nil || len(all) != 1 || !all[0].Partial {
				t.Errorf("list without part %d: %+v, %v", g, all, err)
			}
			if f, err := restore.Verify(t.Context(), s); err != nil || !errors.Is(errors.Join(f.Damage...), complete.ErrLacksPart) {
				t.Errorf("verify without part %d: %+v, %v", g, f, err)
			}
			if _, err := restore.CopyBackup(t.Context(), s, newShared(t), "b"); !errors.Is(err, manifest.ErrNoBackup) {
				t.Errorf("copy without part %d: %v", g, err)
			}
			o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "b"}
			if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrIncomplete) {
				t.Errorf("restore without part %d: %v", g, err)
			}
		}
		whole := restorePartially(t, on(t, disk.KillClone()))
		for _, lost := range [][]int{{0}, {4}} {
			if got := restorePartially(t, on(t, disk.KillClone()), lost...); got != whole || got == 0 {
				t.Errorf("without the parts %v, %d of %d bytes are restored", lost, got, whole)
			}
		}
	})
}

// restorePartially restores the backup "b" in place without some parts, and returns the bytes that
// the new node checkpoints.
func restorePartially(t *testing.T, s shared, lost ...int) (bytes uint64) {
	t.Helper()
	key := func(g int) string { return fmt.Sprintf("backups/b/r-b/g%05d.json", g) }
	for _, g := range lost {
		if err := s.Delete(t.Context(), key(g)); err != nil {
			t.Fatal(err)
		}
	}
	o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "b", Partial: true}
	report, err := restore.Restore(t.Context(), s, o)
	if err != nil || len(report.Losses) != len(lost) {
		t.Fatalf("restore without the parts %v: %+v, %v", lost, report, err)
	}
	for i, g := range lost {
		if !strings.Contains(report.Losses[i].Error(), key(g)) {
			t.Errorf("the loss of part %d is listed as: %v", g, report.Losses[i])
		}
	}
	n := open(t, o.Node)
	checkpoint()
	closeNode(t, n)
	found, err := restore.Verify(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range found.Groups {
		bytes += g.Bytes
	}
	return bytes
}

// Group 1 has given half of its slots to group 3, and that half of them to group 4.
func TestAPartialRestoreLosesOnlyTheStreamsOfLostParts(t *testing.T) {
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		const streams = 60
		disk := faultfs.New()
		s := on(t, disk)
		n := open(t, s.options(t, faultfs.New()))
		for i := range streams {
			create(t, n, i)
		}
		for _, g := range []uint32{1, 3} {
			split(t, n, g, false)
			checkpoint()
		}
		backUp(t, n, "b")
		closeNode(t, n)
		whole, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New()), Backup: "b", To: newShared(t)})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			lost              []int
			damaged, copy, to bool
		}{
			{lost: []int{0}}, {lost: []int{1}, to: true}, {lost: []int{3}, damaged: true}, {lost: []int{4}},
			{lost: []int{0, 2, 3}, to: true}, {lost: []int{1, 3}, damaged: true, to: true}, {lost: []int{2}, copy: true, to: true},
		} {
			s, want := on(t, disk.KillClone()), streams
			if from := s; c.copy {
				s = newShared(t)
				if _, err := restore.CopyBackup(t.Context(), from, s, "b"); err != nil {
					t.Fatal(err)
				}
			}
			for _, g := range c.lost {
				key := fmt.Sprintf("backups/b/r-b/g%05d.json", g)
				err := s.Delete(t.Context(), key)
				if c.damaged {
					err = errors.Join(err, s.Put(t.Context(), key, []byte("{")))
				}
				if err != nil {
					t.Fatal(err)
				}
				want -= whole.Groups[g].Streams
			}
			target, o := s, restore.Options{Backup: "b"}
			if c.to {
				target = newShared(t)
				o.To = target
			}
			o.Node = target.options(t, faultfs.New())
			if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrIncomplete) || !strings.Contains(err.Error(), "--partial") {
				t.Errorf("%+v without --partial: %v", c, err)
			}
			o.Partial = true
			report, err := restore.Restore(t.Context(), s, o)
			if err != nil || len(report.Losses) != len(c.lost) {
				t.Fatalf("%+v: %+v, %v", c, report, err)
			}
			n := open(t, o.Node)
			checkpoint()
			got := 0
			for _, g := range report.Groups {
				got += g.Streams
			}
			create(t, n, streams)
			closeNode(t, n)
			found, err := restore.Verify(t.Context(), target)
			if err != nil || got != want || want == streams || c.to && len(found.Damage) > 0 {
				t.Errorf("%+v: %d streams, want %d; %+v, %v", c, got, want, found, err)
			}
		}
	})
}

// The second unfinished backup has the name of a complete one, as after an interrupted copy.
func TestAnUnfinishedBackupIsNamedListedAndDeletedAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "b")
		closeNode(t, n)
		whole := manifest.BackupID{Name: "b", Request: "r-b"}
		part, err := manifest.ReadBackup(ctx, s, whole, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"a", "b"} {
			if err := manifest.WriteBackup(ctx, s, manifest.BackupID{Name: name, Request: "later"}, part); err != nil {
				t.Fatal(err)
			}
		}

		o := restore.Options{Node: s.options(t, faultfs.New())}
		report, err := restore.Restore(ctx, s, o)
		if err != nil || !slices.Equal(report.Unfinished, []string{"a", "b-later"}) {
			t.Fatalf("%+v, %v", report, err)
		}
		n = open(t, o.Node)
		defer closeNode(t, n)
		expectListed := func(want string) {
			t.Helper()
			checkpoint()
			all, err := n.Cold().Backups.CheckedBackups(ctx)
			var got []string
			for _, b := range all {
				got = append(got, fmt.Sprint(b.Name, ":", b.Complete()))
			}
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("listed %q, want %q: %v", got, want, err)
			}
		}
		expectListed("b:true a:false b-later:false")
		for _, name := range report.Unfinished {
			if err := n.Cold().Backups.DeleteUnlessLastCopy(ctx, name); err != nil {
				t.Error(err)
			}
		}
		expectListed("b:true")
		if stored, err := manifest.Backups(ctx, s, 1); err != nil || !slices.Equal(stored, []manifest.BackupID{whole}) {
			t.Errorf("the store has %v: %v", stored, err)
		}
	})
}
