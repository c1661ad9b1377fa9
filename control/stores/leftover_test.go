package stores

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

func openDirectory(t *testing.T) *dirstore.Store {
	t.Helper()
	dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(dir.Close)
	return dir
}

func TestAMembersDirectoryKeepsWhatItsManifestMayNeed(t *testing.T) {
	id, backup := manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 1}, manifest.BackupID{Name: "b", Request: "r"}
	restored := id
	restored.Epoch++
	history := manifest.Lineage{{}, {Term: 1, ID: "a", First: 1, Last: 9}}
	for name, c := range map[string]struct {
		owner   manifest.StoreIdentity
		lineage manifest.Lineage // the node's lineage
		damaged bool             // the backup's part
		retired bool
		want    []uint64
	}{
		"continued":      {id, history, false, true, []uint64{1}},
		"damaged backup": {id, history, true, true, []uint64{1, 2}},
		"taken over":     {restored, history, false, false, []uint64{1, 2}},
		"disk rollback":  {id, history.At(5), false, false, []uint64{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, dir := t.Context(), openDirectory(t)
			key := func(object uint64) string { return coldobject.ID{Object: object}.Key() }
			_, err := manifest.NewWriter(dir, c.owner, 0).WithLineage(func() manifest.Lineage { return history }).Claim(ctx, 1)
			err = errors.Join(err, manifest.Claim(ctx, dir, c.owner), manifest.WriteBackup(ctx, dir, backup, &manifest.BackupPart{To: 1}),
				dir.Put(ctx, key(1)), dir.Put(ctx, key(2)))
			if c.damaged {
				err = errors.Join(err, dir.Put(ctx, "backups/b/r/g00000.json", []byte("damaged")))
			}
			l, unread := readLeftover(ctx, dir)
			if err := errors.Join(err, unread); err != nil {
				t.Fatal(err)
			}
			err = l.retireRoots(ctx, Node{
				Groups:   func() int { return 1 },
				Identity: func(context.Context) (manifest.StoreIdentity, error) { return id, nil },
				Lineage:  func(context.Context, uint32) (manifest.Lineage, error) { return c.lineage, nil },
			})
			if _, read := manifest.ReadRoot(ctx, dir, 0); (err == nil) != c.retired || errors.Is(read, objstore.ErrNotFound) != c.retired {
				t.Errorf("retiring the root: %v; reading it: %v", err, read)
			}
			if err := errors.Join(l.Put(ctx, key(3)), l.Delete(ctx, key(1)), l.Delete(ctx, key(2)), l.Delete(ctx, key(3))); err != nil {
				t.Fatal(err)
			}
			listed := func(ctx context.Context) (objects []uint64) {
				for object := range l.List(ctx, "") {
					if id, ok := coldobject.ParseKey(object.Key); ok {
						objects = append(objects, id.Object)
					}
				}
				return objects
			}
			if all, deletable := listed(objstore.ListAll(ctx)), listed(ctx); !slices.Equal(all, c.want) || deletable != nil {
				t.Errorf("the directory has %v, want %v; listed for deletion: %v", all, c.want, deletable)
			}
		})
	}
}

func TestAMembersDirectoryKeepsWhatAFaultyBackupMayNeed(t *testing.T) {
	for name, part := range map[string]manifest.BackupPart{
		"the parent's part is missing": {To: 9, Root: manifest.Root{Group: 1}},
		"the bound is too low":         {To: 1, Root: manifest.Root{Metadata: 3}},
	} {
		ctx, dir, key := t.Context(), openDirectory(t), coldobject.ID{Object: 2}.Key()
		err := errors.Join(dir.Put(ctx, key), manifest.WriteBackup(ctx, dir, manifest.BackupID{Name: "b", Request: "r"}, &part))
		l, unread := readLeftover(ctx, dir)
		if err := errors.Join(err, unread); err != nil {
			t.Fatal(err)
		}
		err = l.Delete(ctx, key)
		if _, gone := dir.Stat(ctx, key); err != nil || gone != nil {
			t.Errorf("%s: %v, %v", name, err, gone)
		}
		for _, key := range []string{manifest.IdentityKey, "g00000/root.json"} {
			if err := l.Delete(ctx, key); !errors.Is(err, deletion.ErrPurpose) {
				t.Errorf("deleting %s: %v", key, err)
			}
		}
	}
}

// A node may have named the directory inside its data directory as dir:PATH, and have made backups
// there.
func TestTheDataDirectoryKeepsItsBackupsToo(t *testing.T) {
	ctx, disk, key := t.Context(), faultfs.New(), coldobject.ID{Object: 1}.Key()
	dir, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "/data/" + LocalDir})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	err = errors.Join(dir.Put(ctx, key), manifest.WriteBackup(ctx, dir, manifest.BackupID{Name: "b", Request: "r"}, &manifest.BackupPart{To: 1}))
	objects, unopened := New(Options{FS: disk, Data: "/data"}).Open()
	if err := errors.Join(err, unopened); err != nil {
		t.Fatal(err)
	}
	defer objects.Close()
	if err := objects.Delete(ctx, key); err != nil {
		t.Fatal(err)
	}
	if _, err := dir.Stat(ctx, key); err != nil {
		t.Error(err)
	}
}

func TestAMemberStopsIfItsDirectoryWasTakenOver(t *testing.T) {
	own := manifest.StoreIdentity{Store: "s", Epoch: 2, Groups: 1, Incarnation: 5}
	for name, c := range map[string]struct {
		owner manifest.StoreIdentity
		want  error
	}{
		"its own":        {own, nil},
		"in place":       {manifest.StoreIdentity{Store: "s", Epoch: 3, Groups: 1, Incarnation: 9}, ErrTakenOver},
		"as the target":  {manifest.StoreIdentity{Store: "t", Epoch: 1, Groups: 1, Incarnation: 9}, ErrTakenOver},
		"never restored": {manifest.StoreIdentity{Store: "t", Epoch: 1, Groups: 1}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, dir := t.Context(), openDirectory(t)
			var stopped error
			m := New(Options{Fail: func(err error) { stopped = err }, Log: slog.New(slog.DiscardHandler)})
			if err := errors.Join(manifest.Claim(ctx, dir, c.owner), m.protectLeftover(dir)); err != nil {
				t.Fatal(err)
			}
			m.Start(Node{Identity: func(context.Context) (manifest.StoreIdentity, error) { return own, nil }})
			m.Wait()
			if !errors.Is(stopped, c.want) {
				t.Errorf("the server stops with %v, want %v", stopped, c.want)
			}
		})
	}
}
