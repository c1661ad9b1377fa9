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

	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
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

func TestAnArchivedObjectIsNeitherLostNorIntact(t *testing.T) {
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
