package restore_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// glacier is a store with one archived object.
type glacier struct {
	objstore.Conditional
	key string
}

func (g glacier) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if key == g.key {
		return 0, fmt.Errorf("%w: %w", objstore.ErrArchived, objstore.ErrUnavailable)
	}
	return g.Conditional.Get(ctx, key, dst, offset)
}

func (g glacier) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if _, err := g.Get(ctx, key, nil, 0); key == g.key {
		return nil, "", err
	}
	return g.Conditional.Read(ctx, key, limit)
}

func (g glacier) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for o, err := range g.Conditional.List(ctx, prefix) {
			if o.Archived = o.Key == g.key; !yield(o, err) {
				return
			}
		}
	}
}

// archive is a store in which a lifecycle rule has archived some objects. As in S3, Stat fails for
// them.
type archive struct {
	objstore.Conditional
	keys map[string]bool
}

func (a archive) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if a.keys[key] {
		return objstore.Object{}, objstore.ErrArchived
	}
	return a.Conditional.Stat(ctx, key)
}

func (a archive) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if a.keys[key] {
		return 0, objstore.ErrArchived
	}
	return a.Conditional.Get(ctx, key, dst, offset)
}

func (a archive) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if a.keys[key] {
		return nil, "", objstore.ErrArchived
	}
	return a.Conditional.Read(ctx, key, limit)
}

func (a archive) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for o, err := range a.Conditional.List(ctx, prefix) {
			o.Archived = a.keys[o.Key]
			if !yield(o, err) {
				return
			}
		}
	}
}

// tiered is an archive whose listing does not show which objects are archived.
type tiered struct{ archive }

func (s tiered) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return s.Conditional.List(ctx, prefix)
}

func TestABackupWithArchivedPartsHoldsUpNoOther(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "first")
		add(t, n, 5, "more")
		backUp(t, n, "second")
		closeNode(t, n)
		from := archive{s, make(map[string]bool)}
		for key := range contentsOf(t, s) {
			from.keys[key] = strings.HasPrefix(key, manifest.BackupsPrefix+"first/")
		}
		all, err := restore.ListBackups(t.Context(), from)
		if err != nil || len(all) != 2 || all[0].Withheld == nil || all[1].Withheld != nil {
			t.Errorf("the list is %+v, %v", all, err)
		}
		if got, _, err := restore.NewestBackup(t.Context(), from); err != nil || got != "second" {
			t.Errorf("the newest backup is %q, %v", got, err)
		}
		if _, err := restore.CopyBackup(t.Context(), from, copies, "second"); err != nil {
			t.Errorf("a copy: %v", err)
		}
		o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "first"}
		if _, err := restore.Restore(t.Context(), from, o); !errors.Is(err, objstore.ErrArchived) {
			t.Errorf("a restore of the archived backup: %v", err)
		}
		o = restore.Options{Node: s.options(t, faultfs.New()), Backup: "second"}
		if _, err := restore.Restore(t.Context(), from, o); err != nil {
			t.Fatalf("a restore in place: %v", err)
		}
		n = open(t, o.Node)
		time.Sleep(3 * time.Hour) // until unneeded objects are deleted
		closeNode(t, n)
		if _, err := restore.CopyBackup(t.Context(), s, newShared(t), "first"); err != nil {
			t.Errorf("the restored cluster has not kept the archived backup: %v", err)
		}
	})
}

func TestVerifyGoesOnAfterAnArchivedBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "first")
		for range 9 { // until the tables are in other objects
			add(t, n, 5, "more")
			checkpoint()
		}
		backUp(t, n, "second")
		closeNode(t, n)
		ids, err := manifest.Backups(t.Context(), s, 1)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Put(t.Context(), manifest.BackupKey(ids[1], 0), []byte("damage")); err != nil {
			t.Fatal(err)
		}
		parts := []string{manifest.BackupKey(ids[0], 0), manifest.BackupKey(ids[0], 1)}
		for _, want := range [][]string{parts, {tableOnlyOf(t, s, ids[0])}} {
			from := archive{s, make(map[string]bool)}
			for _, key := range want {
				from.keys[key] = true
			}
			f, err := restore.Verify(t.Context(), from)
			if err != nil {
				t.Errorf("with %v archived: %v", want, err)
			} else if !slices.Equal(f.Archived, want) || len(f.Damage) != 1 || len(f.Unknown) > 0 {
				t.Errorf("with %v archived: %+v", want, f)
			}
		}
	})
}

// tableOnlyOf returns the key of an object with a table of a backup that no root has any longer.
func tableOnlyOf(t *testing.T, s objstore.Conditional, id manifest.BackupID) string {
	parts, err := manifest.ReadBackupParts(t.Context(), s, id)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range parts {
		root, err := manifest.ReadRoot(t.Context(), s, part.Root.Group)
		if err != nil {
			t.Fatal(err)
		}
		tables := manifest.Root{Group: root.Group, Tables: part.Root.Tables}
		for _, key := range tables.Keys() {
			if !slices.Contains(root.Keys(), key) {
				return key
			}
		}
	}
	t.Fatal("the roots have all tables of the backup")
	return ""
}

func TestACopyGoesOnBesideArchivedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "first")
		add(t, n, 5, "more")
		backUp(t, n, "second")
		closeNode(t, n)
		if _, err := restore.CopyBackup(t.Context(), s, copies, "first"); err != nil {
			t.Fatal(err)
		}
		to := archive{copies, make(map[string]bool)}
		for key := range contentsOf(t, copies) {
			to.keys[key] = strings.HasSuffix(key, ".cold")
		}
		if c, err := restore.CopyBackup(t.Context(), s, to, "second"); err != nil || c.Archived == 0 {
			t.Fatalf("%+v, %v", c, err)
		}
		if c, err := restore.CopyBackup(t.Context(), s, tiered{to}, "second"); err != nil || !c.ReadArchived {
			t.Errorf("if the listing does not show the archive: %+v, %v", c, err)
		}
		if c, err := restore.CopyBackup(t.Context(), s, copies, "second"); err != nil || c.ReadArchived {
			t.Errorf("without an archive: %+v, %v", c, err)
		}
		if f, err := restore.Verify(t.Context(), copies); err != nil || f.Summary() != nil || len(f.Backups) != 2 {
			t.Errorf("once the objects are readable: %+v, %v", f, err)
		}
	})
}

func TestAnArchivedObjectIsNeitherLostNorIntact(t *testing.T) {
	testtier.Slow(t)
	// The text is longer than what a digest in a table keeps of a stream's end.
	text := strings.Repeat("ARCHIVED", 15)
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		n := open(t, s.options(t, disk))
		fill(t, n)
		checkpoint()
		add(t, n, 5, text)
		checkpoint()
		closeNode(t, n)
		n = open(t, s.options(t, disk))
		add(t, n, 5, "after")
		for range 9 { // until the tables are in other objects
			add(t, n, 5, "")
			checkpoint()
		}
		time.Sleep(4 * time.Hour) // until compaction rests, and its sources are deleted
		closeNode(t, n)
		key, _ := objectWith(t, s, text)
		g, want := glacier{s, key}, []string{key}

		f, err := restore.Verify(t.Context(), g)
		if err != nil || len(f.Damage) > 0 || !slices.Equal(f.Archived, want) || f.Summary() == nil {
			t.Errorf("verify: %+v, %v", f, err)
		}
		o := restore.Options{Node: s.options(t, faultfs.New()), To: newShared(t), Partial: true}
		if _, err := restore.Restore(t.Context(), g, o); !errors.Is(err, objstore.ErrArchived) {
			t.Errorf("a partial restore to another store: %v", err)
		}
		r, err := restore.Restore(t.Context(), g, restore.Options{Node: s.options(t, faultfs.New())})
		if err != nil || len(r.Losses) > 0 || !slices.Equal(r.Archived, want) {
			t.Errorf("a restore in place: %+v, %v", r, err)
		}
	})
}
