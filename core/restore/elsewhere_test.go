package restore_test

import (
	"errors"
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
)

// A store goes on in another bucket, from which it can be restored again. The old store notices
// nothing.
func TestAStoreGoesOnElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newShared(t), newShared(t)
		old := open(t, from.options(t, faultfs.New()))
		defer func() { _ = old.Close() }()
		fill(t, old)
		disk := faultfs.New()
		report, err := restore.Restore(t.Context(), from, restore.Options{Node: to.options(t, disk), To: to})
		if err != nil {
			t.Fatal(err)
		}
		id, err := manifest.ReadIdentity(t.Context(), from)
		if err != nil || id.Epoch != 1 || report.Store.Store == id.Store || report.Copied == 0 {
			t.Errorf("the old store is %+v (%v), and the new one %+v", id, err, report.Store)
		}
		n := open(t, to.options(t, disk))
		checkKept(t, n)
		time.Sleep(11 * time.Second)
		synctest.Wait()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}

		disk = faultfs.New()
		if _, err := restore.Restore(t.Context(), to, restore.Options{Node: to.options(t, disk)}); err != nil {
			t.Fatal(err)
		}
		n = open(t, to.options(t, disk))
		defer func() { _ = n.Close() }()
		checkKept(t, n)
		add(t, old, 3, " and more")
		if got, _ := content(t, old, name(3)); got != "kept 3lost and more" {
			t.Errorf("the old store has %q", got)
		}
	})
}

// What cannot be restored says why, and stays as it is.
func TestBucketsThatCannotBeRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		refuse := func(want error, text string, o restore.Options) {
			t.Helper()
			if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
				t.Errorf("restored with %v; want %v, and %q", err, want, text)
			}
		}
		empty := restore.Options{Node: s.options(t, faultfs.New())}
		refuse(restore.ErrNoStore, "identity.json", empty)
		disk := faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		refuse(restore.ErrNotEmpty, "data", restore.Options{Node: s.options(t, disk)})
		refuse(manifest.ErrForeign, "new prefix", restore.Options{Node: s.options(t, faultfs.New()), To: s})
		root, err := manifest.ReadRoot(t.Context(), s, 1)
		if err != nil {
			t.Fatal(err)
		}
		// An object without a table may be a compaction's, whose bytes a restore finds elsewhere.
		object := coldobject.Of(1, root.Tables[len(root.Tables)-1].Blocks[0].Object).Key()
		for _, damage := range []struct {
			key  string
			want error
		}{{object, objstore.ErrNotFound}, {"g00001/root.json", manifest.ErrDamaged}} {
			whole, _, err := s.Read(t.Context(), damage.key, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			if errors.Is(damage.want, objstore.ErrNotFound) {
				err = s.Delete(t.Context(), damage.key)
			} else {
				err = s.Put(t.Context(), damage.key, whole[:len(whole)-9])
			}
			if err != nil {
				t.Fatal(err)
			}
			refuse(damage.want, damage.key, empty)
			if err := s.Put(t.Context(), damage.key, whole); err != nil {
				t.Fatal(err)
			}
		}
		if id, err := manifest.ReadIdentity(t.Context(), s); err != nil || id.Epoch != 1 {
			t.Errorf("the bucket was taken over: %+v, %v", id, err)
		}
		if _, err := restore.Restore(t.Context(), s, empty); err != nil {
			t.Errorf("the whole bucket: %v", err)
		}
	})
}

// firstObject is the oldest object of group 1 that has bytes of streams. A table of the first
// checkpoint may be older.
func firstObject(t *testing.T, s shared) uint64 {
	t.Helper()
	root, err := manifest.ReadRoot(t.Context(), s, 1)
	if err != nil {
		t.Fatal(err)
	}
	needs, err := deletion.ReadRootNeeds(t.Context(), s, root)
	if err != nil || len(needs.Objects) == 0 {
		t.Fatalf("objects %v, %v", needs.Objects, err)
	}
	return needs.Objects[0]
}
