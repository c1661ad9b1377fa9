package restore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// The store alone tells which backups it has, and which of them lack parts or objects.
func TestBackupsAreListedWithoutNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		backUp(t, n, "empty")
		fill(t, n)
		backUp(t, n, "full")
		backUp(t, n, "partial")
		key := coldobject.ID{Group: 1, Object: firstObject(t, s)}.Key()
		if err := s.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
		if err := n.Cold().Backups.CreateBackup(t.Context(), "late", "r"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		noted, err := n.Cold().Backups.Backups(t.Context())
		if err != nil || len(noted) != 4 || noted[2].Groups == noted[2].Of || noted[2].FirstMissing != key || noted[2].Missing != 1 {
			t.Errorf("the node lists %+v, %v", noted, err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if err := deletion.BackupPart(t.Context(), s, manifest.BackupID{Name: "partial", Request: "r-partial"}, 0); err != nil {
			t.Fatal(err)
		}
		got, err := restore.ListBackups(t.Context(), s)
		want := []restore.StoredBackup{
			{Name: "empty"},
			{Name: "full", Missing: []string{key}},
			{Name: "late", Missing: []string{key}},
			{Name: "partial", Partial: true},
		}
		if err != nil || !slices.EqualFunc(got, want, func(a, b restore.StoredBackup) bool {
			return a.Name == b.Name && a.Partial == b.Partial && a.Unreadable == nil && slices.Equal(a.Missing, b.Missing)
		}) {
			t.Errorf("the store lists %+v, %v", got, err)
		}
	})
}

// A restore forgets which objects a group has shared, unless live streams use them. A backup of the
// child still needs them.
func TestABackupKeepsBorrowedObjectsAfterARestore(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		split(t, n, 1, true)
		time.Sleep(time.Minute)
		backUp(t, n, "b")
		for i := range 30 {
			if err := n.Delete(t.Context(), name(i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Hour)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = restored(t, s, restore.Options{})
		defer func() { _ = n.Close() }()
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		if f := verify(t, s); len(f.Backups) != 1 {
			t.Errorf("found %+v", f)
		}
	})
}

func TestDamagedObjectsAreNotCalledMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), newShared(t)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "b")
		must(n.Close())

		key := coldobject.ID{Group: 1, Object: firstObject(t, s)}.Key()
		content, _, err := s.Read(ctx, key, 1<<30)
		must(err)
		must(s.Put(ctx, key, content[:len(content)-1]))
		found, err := restore.Verify(ctx, s)
		must(err)
		if got := fmt.Sprint(found.Damage); !strings.Contains(got, "in the damaged object "+key) || strings.Contains(got, "are missing") {
			t.Errorf("the verification finds %s", got)
		}

		parts, err := manifest.ReadBackupParts(ctx, s, manifest.BackupID{Name: "b", Request: "r-b"})
		must(err)
		key = (&manifest.Root{Group: 1, Tables: parts[1].Root.Tables}).Keys()[0]
		must(s.Put(ctx, key, []byte("short")))
		all, err := restore.ListBackups(ctx, s)
		must(err)
		if len(all[0].Missing) > 0 || !strings.Contains(fmt.Sprint(all[0].Unreadable), key) {
			t.Errorf("with %s truncated, the store lists %+v", key, all)
		}
	})
}

// unanswered fails to read the parts of the backup "unread".
type unanswered struct{ shared }

func (s unanswered) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if strings.HasPrefix(key, "backups/unread/") {
		return nil, "", objstore.ErrUnavailable
	}
	return s.shared.Read(ctx, key, limit)
}

func TestANodeChecksThePartsOfItsBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), shared{unanswered{newShared(t)}}
		n := open(t, s.options(t, faultfs.New()))
		defer closeNode(t, n)
		want := map[string]string{"whole": "", "unread": "", "lost": "incomplete", "bad": "damaged"}
		for name := range want {
			backUp(t, n, name)
		}
		split(t, n, 1, false) // its child needs no part
		checkpoint()
		err := errors.Join(s.Delete(ctx, "backups/lost/r-lost/g00002.json"), s.Put(ctx, "backups/bad/r-bad/g00001.json", []byte("short")))
		all, failed := n.Cold().Backups.CheckedBackups(ctx)
		if err != nil || failed != nil || len(all) != len(want) {
			t.Fatal(all, err, failed)
		}
		for _, b := range all {
			if state, _, _ := strings.Cut(b.Damage, ":"); state != want[b.Name] || b.Complete() != (state == "") || (b.Unchecked != "") != (b.Name == "unread") {
				t.Errorf("the node lists %+v", b)
			}
		}
	})
}
