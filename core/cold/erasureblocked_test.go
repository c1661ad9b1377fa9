package cold_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/objstore"
)

func TestDeletedBytesInAnArchivedObjectAreOverdue(t *testing.T) {
	inWorlds(t, []string{"archived"}, func(t *testing.T, w *world, _ string) {
		w.create("v1/deleted", "deleted bytes")
		w.create("v1/live", "live bytes")
		pass(2 * testInterval)
		key := w.holding(t, "deleted bytes")[0]
		w.stop()
		w.delete("v1/deleted")
		store := &thawing{withholding: withholding{w.store, key, errArchived}}
		w.restartWith(t, store, time.Hour)
		pass(5 * day)
		if cause := w.flusher.OverdueCause(); !strings.Contains(cause, "compaction cannot erase") {
			t.Errorf("the cause is %q, with %+v", cause, w.flusher.Stats())
		}
		store.restored.Store(true)
		pass(day)
		w.wantObject(t, key, false)
		if s := w.flusher.Stats(); s.Overdue != 0 {
			t.Errorf("after the object is restored: %+v", s)
		}
	})
}

// thawing is a store whose archived objects can be restored. Like S3, it deletes them in any case.
type thawing struct {
	withholding
	restored atomic.Bool
}

func (s *thawing) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if s.restored.Load() {
		return s.Store.Get(ctx, key, dst, offset)
	}
	return s.withholding.Get(ctx, key, dst, offset)
}

func (s *thawing) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return s.Store.Stat(ctx, key)
}

func (s *thawing) Delete(ctx context.Context, key string) error { return s.Store.Delete(ctx, key) }
