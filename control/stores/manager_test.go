package stores

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"syscall"
	"testing"

	"ursula/control/stores/moving"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
)

type emptyCatalog struct{ moving.Catalog }

func (emptyCatalog) Prefixes() []string { return nil }

// One leader writes all parts of a saved backup. A group that is led elsewhere may note it only a
// day later.
func TestAReturnToAStoreKeepsItsSavedRoots(t *testing.T) {
	ctx, former, current := t.Context(), openDirectory(t), openDirectory(t)
	id := manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 2}
	root, err := manifest.NewWriter(current, id, 0).Claim(ctx, 1)
	_, other := manifest.NewWriter(current, id, 1).Claim(ctx, 1)
	deleted := manifest.BackupID{Name: "b", Request: "r"}
	if err := errors.Join(err, other, manifest.WriteBackup(ctx, current, deleted, &manifest.BackupPart{To: 1})); err != nil {
		t.Fatal(err)
	}
	saved, err := deletion.Manifest{Objects: current, Documents: current, Identity: id, Groups: 2}.SaveRoots(ctx, &root, noon)
	if err != nil {
		t.Fatal(err)
	}
	m := New(Options{Log: slog.New(slog.DiscardHandler)})
	m.History, m.claim = history(t, faultfs.New()), newClaimedStore(current)
	for _, url := range []string{"s3://bucket/a", "s3://bucket/b", "s3://bucket/a"} {
		use(t, m.History, url)
	}
	m.node = Node{
		Groups: func() int { return 2 },
		KeepsBackup: func(_ context.Context, group uint32, id manifest.BackupID) (bool, error) {
			return group == 0 && id == saved, nil
		},
	}
	options := m.moveOptions(objstore.Location{URL: "s3://bucket/b"}, former, current)
	options.Deleted = func(ctx context.Context, key string) (bool, error) { return m.ofDeletedBackup(ctx, former, key) }
	moving.New(options).Run(ctx, emptyCatalog{})
	var parts []string
	for object := range current.List(ctx, manifest.BackupsPrefix) {
		parts = append(parts, object.Key)
	}
	if want := []string{manifest.BackupKey(saved, 0), manifest.BackupKey(saved, 1)}; !slices.Equal(parts, want) {
		t.Errorf("the store has %v, want %v", parts, want)
	}
}

func TestAStoreIsNotUsedUntilItIsRecorded(t *testing.T) {
	for _, cause := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		t.Run(cause.Error(), func(t *testing.T) {
			var fatal error
			disk, store := faultfs.New(), objstore.Location{URL: "dir:/objects"}
			m := New(Options{FS: disk, Store: store, Log: slog.New(slog.DiscardHandler), Fail: func(err error) { fatal = err }})
			m.documents = openDirectory(t)
			m.History, m.claim = history(t, disk), newClaimedStore(m.documents)
			if err := manifest.Claim(t.Context(), m.documents, manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 1}); err != nil {
				t.Fatal(err)
			}
			disk.Inject(faultfs.Rule{Op: faultfs.OpCreate, Nth: 1, Err: cause})
			err := m.Claimed(t.Context(), true)
			if m.Writable() {
				t.Fatal("the store is writable, but not recorded")
			}
			if cause != syscall.ENOSPC {
				if !errors.Is(fatal, cause) {
					t.Errorf("the server stops with %v, want %v", fatal, cause)
				}
				return
			}
			if !errors.Is(err, cause) || fatal != nil {
				t.Fatalf("the attempt returns %v, and the server stops with %v; want only %v", err, fatal, cause)
			}
			disk.ClearRules()
			if err := m.Claimed(t.Context(), true); err != nil || !m.Writable() {
				t.Errorf("the retry returns %v, writable: %v", err, m.Writable())
			}
			if recorded := history(t, disk).Current(); recorded != store {
				t.Errorf("the disk records %v, want %v", recorded, store)
			}
		})
	}
}
