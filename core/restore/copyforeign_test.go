package restore_test

import (
	"context"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// sharedBucket is a store that also has the logs of another program. It counts the listings that
// include them.
type sharedBucket struct {
	objstore.Conditional
	listings atomic.Int64
}

func (b *sharedBucket) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if strings.HasPrefix("logs/", prefix) {
		b.listings.Add(1)
	}
	return b.Conditional.List(ctx, prefix)
}

func TestACopyListsNoForeignObjectsOfItsDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, copies := newShared(t), &sharedBucket{Conditional: newShared(t)}
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		backUp(t, n, "b")
		closeNode(t, n)
		for _, first := range []bool{true, false} {
			if c, err := restore.CopyBackup(t.Context(), s, copies, "b"); err != nil || (c.Bytes > 0) != first {
				t.Fatalf("%+v, %v", c, err)
			}
		}
		if listings := copies.listings.Load(); listings != 0 {
			t.Errorf("the foreign objects were listed %d times", listings)
		}
	})
}
