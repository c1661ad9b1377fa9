package restore

import (
	"bytes"
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// readAll reads objects whole, checks them, and keeps their indexes. The errors are in the order
// of the keys.
func (v *verifier) readAll(ctx context.Context, keys []string) []error {
	errs := make([]error, len(keys))
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(copiesAtOnce)
	for i, key := range keys {
		all.Go(func() error {
			content, err := readObject(ctx, v.bucket, key)
			var index *coldobject.Index
			if err == nil {
				id, _ := coldobject.ParseAnyKey(key)
				index, err = coldobject.ReadIndex(ctx, loaded(content), id, int64(len(content)))
			}
			mu.Lock()
			defer mu.Unlock()
			if errs[i] = err; err == nil {
				v.objects[key] = index
				v.Objects++
				v.Bytes += int64(len(content))
			}
			return nil
		})
	}
	_ = all.Wait() // errs has them
	return errs
}

// readObject reads a whole object, and checks it.
func readObject(ctx context.Context, b objstore.Store, key string) ([]byte, error) {
	object, err := b.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	content := make([]byte, object.Size)
	if _, err := b.Get(ctx, key, content, 0); err != nil {
		return nil, err
	}
	id, _ := coldobject.ParseAnyKey(key)
	return content, coldobject.Verify(ctx, id, content)
}

// loaded is an object in memory.
type loaded []byte

// ReadAt implements coldobject.Source.
func (l loaded) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(l).ReadAt(dst, offset)
}
