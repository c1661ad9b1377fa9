package repair_test

import (
	"context"
	"errors"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
)

// archive is a store in which only one cold object and the identity can be read.
type archive struct {
	objstore.Store
	readable string
}

func (a archive) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if key != a.readable && key != manifest.IdentityKey {
		return objstore.Object{}, errors.Join(objstore.ErrArchived, objstore.ErrUnavailable)
	}
	return a.Store.Stat(ctx, key)
}

func (a archive) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if _, err := a.Stat(ctx, key); err != nil {
		return 0, err
	}
	return a.Store.Get(ctx, key, dst, offset)
}

// withBackupPart adds a backup's part to a store.
func withBackupPart(t *testing.T, store objstore.Store) objstore.Store {
	id := manifest.BackupID{Name: "old", Request: "r"}
	if err := manifest.WriteBackup(t.Context(), store, id, new(manifest.BackupPart)); err != nil {
		t.Fatal(err)
	}
	return store
}

func TestArchivedItemsOfASourceHideNoOtherCopy(t *testing.T) {
	const objects = 20 // more than the failures after which a source is given up
	inBubble(t, objects, func(t *testing.T, c *cluster) {
		last := coldobject.Of(0, c.first+objects-1).Key()
		r := c.run(false, own("a", archive{withBackupPart(t, c.copies(-1)), last}))
		if want := (repair.Summary{Objects: 1, LostBytes: (objects - 1) * streamBytes, Unread: 1}); r.Summary != want {
			t.Errorf("%+v, want %+v", r.Summary, want)
		}
	})
}

func TestASourceWithAnUnreadableCheckpointOffersNoReusableKey(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, c *cluster) {
		ours, _, o := c.asRelease06()
		r := c.run(false, own("a", archive{withBackupPart(t, ours), o.Key}))
		if r.Summary != (repair.Summary{LostBytes: streamBytes, Unread: 1}) || len(r.acceptable()) > 0 {
			t.Errorf("%+v, %+v", r.Summary, r.acceptable())
		}
	})
}

func TestARepairWithAnUncheckedBackupRepairsTheRestAndFails(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.unchecked = []repair.UncheckedObject{{Key: "backups/old/r/g00000.json", Backup: "old", Reason: "denied"}}
		source := own("copy", c.copies(-1))
		for _, dryRun := range []bool{true, false} {
			r := c.run(dryRun, source)
			if r.Summary != (repair.Summary{Objects: 3, Unchecked: 1}) || !errors.Is(r.err, repair.ErrLacking) {
				t.Errorf("dry run %v: %+v, %v", dryRun, r.Summary, r.err)
			}
		}
	})
}
