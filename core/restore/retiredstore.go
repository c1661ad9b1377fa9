package restore

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"ursula/core/cold/deletion"
	"ursula/core/objstore"
)

// retiredStore reads a store that Retire has moved below a prefix of another. It refuses writes.
type retiredStore struct {
	outer  objstore.Conditional
	prefix string // ends with a slash
}

// retiredIn returns all retired stores in a store. It has to list their objects for that.
func retiredIn(ctx context.Context, b objstore.Conditional) (all []retiredStore, _ error) {
	for object, err := range b.List(ctx, deletion.RetiredPrefix) {
		if err != nil {
			return nil, err
		}
		name, _, inStore := strings.Cut(strings.TrimPrefix(object.Key, deletion.RetiredPrefix), "/")
		prefix := deletion.RetiredPrefix + name + "/"
		if inStore && (len(all) == 0 || all[len(all)-1].prefix != prefix) {
			all = append(all, retiredStore{b, prefix})
		}
	}
	return all, nil
}

func (r retiredStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	return r.outer.Get(ctx, r.prefix+key, dst, offset)
}

func (r retiredStore) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := r.outer.Stat(ctx, r.prefix+key)
	object.Key = strings.TrimPrefix(object.Key, r.prefix)
	return object, err
}

func (r retiredStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range r.outer.List(ctx, r.prefix+prefix) {
			object.Key = strings.TrimPrefix(object.Key, r.prefix)
			if !yield(object, err) {
				return
			}
		}
	}
}

func (r retiredStore) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	return r.outer.Read(ctx, r.prefix+key, limit)
}

func (r retiredStore) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	return r.outer.ReadAged(ctx, r.prefix+key, limit)
}

func (retiredStore) Put(context.Context, string, ...[]byte) error { return errors.ErrUnsupported }

func (retiredStore) Delete(context.Context, string) error { return errors.ErrUnsupported }

func (retiredStore) Create(context.Context, string, ...[]byte) (objstore.Version, error) {
	return "", errors.ErrUnsupported
}

func (retiredStore) Replace(context.Context, string, objstore.Version, ...[]byte) (objstore.Version, error) {
	return "", errors.ErrUnsupported
}
