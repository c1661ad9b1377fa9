package blockcache_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"
	"pgregory.net/rapid"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier/property"
)

// model is a cache in front of a store that fails at times, on a disk that does, too.
type model struct {
	store *store
	disk  *faultfs.FS
	cache *blockcache.Cache
	keys  []string // all keys that were ever used
}

// step is what a test does next.
type step func(context.Context, *model) error

var small = blockcache.Options{Memory: 2 << 20, Disk: 3 << 20, Dir: "cache"}

// TestReadsEqualTheStore reads random ranges of random objects, several at once, while
// objects come and go and the store and the disk fail. A read has the object's bytes or an
// error that the store gave.
func TestReadsEqualTheStore(t *testing.T) {
	property.Check(t, func(r *rapid.T) {
		steps := rapid.SliceOfN(rapid.OneOf(puts(), reads(), reads(), deletes(), faults(), pauses()), 1, 60).Draw(r, "steps")
		var err error
		synctest.Test(t, func(t *testing.T) { err = run(t, steps) })
		if err != nil {
			r.Fatal(err)
		}
	})
}

func run(t *testing.T, steps []step) error {
	m := &model{store: newStore(), disk: faultfs.New(), keys: []string{"g1/never.x"}}
	o := small
	o.FS = m.disk
	m.cache = open(t, m.store, o)
	for i, step := range steps {
		if err := step(t.Context(), m); err != nil {
			return fmt.Errorf("step %d: %w", i, err)
		}
		if s := m.cache.Stats(); s.MemoryBytes > small.Memory || s.DiskBytes > small.Disk || s.MemoryBytes < 0 {
			return fmt.Errorf("step %d: over budget: %+v", i, s)
		}
	}
	return nil
}

func puts() *rapid.Generator[step] {
	return rapid.Custom(func(t *rapid.T) step {
		size := rapid.SampledFrom([]int{0, 1, 5000, 4*block - 1, 4 * block, 4*block + 1, 3 << 20}).Draw(t, "size")
		byAnother := rapid.Bool().Draw(t, "by another node")
		return func(ctx context.Context, m *model) error {
			key := fmt.Sprintf("g1/%d.x", len(m.keys))
			m.keys = append(m.keys, key)
			if byAnother {
				m.store.fill(key, size)
				return nil
			}
			return m.cache.Put(ctx, key, content(key, size))
		}
	})
}

func deletes() *rapid.Generator[step] {
	return rapid.Custom(func(t *rapid.T) step {
		object := rapid.Uint8().Draw(t, "deleted")
		return func(ctx context.Context, m *model) error {
			key := m.keys[int(object)%len(m.keys)]
			if err := m.cache.Delete(ctx, key); err != nil {
				return err
			}
			if _, err := m.cache.Get(ctx, key, make([]byte, 1), 0); err == nil || err == io.EOF {
				return fmt.Errorf("%s was deleted, and a read says %v", key, err)
			}
			return nil
		}
	})
}

// reads has several readers at one object, each of which goes on where it was.
func reads() *rapid.Generator[step] {
	return rapid.Custom(func(t *rapid.T) step {
		object := rapid.Uint8().Draw(t, "object")
		length := rapid.IntRange(1, 700_000).Draw(t, "length")
		offsets := rapid.SliceOfN(rapid.IntRange(0, 4<<20), 1, 4).Draw(t, "offsets")
		times := rapid.IntRange(1, 5).Draw(t, "times")
		return func(ctx context.Context, m *model) error {
			var readers errgroup.Group
			for _, from := range offsets {
				readers.Go(func() (err error) {
					for i := 0; i < times && err == nil; i++ {
						err = m.compare(ctx, m.keys[int(object)%len(m.keys)], from+i*length, length)
					}
					return err
				})
			}
			return readers.Wait()
		}
	})
}

func (m *model) compare(ctx context.Context, key string, from, length int) error {
	object, exists := m.store.object(key)
	want := object[min(from, len(object)):]
	dst := make([]byte, length)
	n, err := m.cache.Get(ctx, key, dst, int64(from))
	switch {
	case errors.Is(err, errFault), errors.Is(err, objstore.ErrUnavailable):
	case !exists && errors.Is(err, objstore.ErrNotFound):
	case exists && err == nil && n == length:
	case exists && err == io.EOF && n == len(want) && n < length:
	default:
		return fmt.Errorf("%d bytes of %s at %d: %d, %v; the object has %d", length, key, from, n, err, len(object))
	}
	if !bytes.HasPrefix(want, dst[:n]) {
		return fmt.Errorf("%d bytes of %s at %d differ", n, key, from)
	}
	return nil
}

func pauses() *rapid.Generator[step] {
	return rapid.Just(step(func(context.Context, *model) error {
		synctest.Wait()
		return nil
	}))
}
