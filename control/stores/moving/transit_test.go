package moving_test

import (
	"context"
	"iter"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
)

// wrongListing is a store that clears one bit of an object's size, in only the nth listing that has
// it.
type wrongListing struct {
	objstore.Store
	key string
	n   int
}

func (s *wrongListing) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range s.Store.List(ctx, prefix) {
			if object.Key == s.key {
				if s.n--; s.n == 0 {
					object.Size &= object.Size - 1
				}
			}
			if !yield(object, err) {
				return
			}
		}
	}
}

func TestADamagedListingTruncatesNoBackup(t *testing.T) {
	for n := range 5 {
		synctest.Test(t, func(t *testing.T) {
			const part = "backups/monday/r/g00001.json"
			o := options(t, faultfs.New())
			put(t, o.Former, part)
			o.Former, o.BackupPrefixes = &wrongListing{o.Former, part, n}, []string{"backups/"}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if over, err := moving.New(o).Run(ctx, state{}), missing(o.Current, part); !over || err != nil {
				t.Errorf("listing %d: over: %v, the backup: %v", n, over, err)
			}
		})
	}
}

func TestADamagedResponseIsNoDamagedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o := options(t, faultfs.New())
		put(t, o.Former, objects...)
		o.Former, o.Logger = flipsOnce{o.Former, new(atomic.Bool)}, slog.New(slog.NewTextHandler(&log, nil))
		if over := moving.New(o).Run(t.Context(), state{}); !over || strings.Contains(log.String(), "ERROR") {
			t.Errorf("over: %v\n%s", over, &log)
		}
	})
}
