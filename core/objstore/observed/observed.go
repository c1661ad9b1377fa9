// Package observed counts, times and traces what is asked of an object store, and knows
// what that costs.
//
// The package adds nothing else to the store: objects and errors pass unchanged. A Bucket
// belongs directly before the store that it observes, so that what a cache answers or a
// breaker refuses is not counted.
package observed

import (
	"context"
	"iter"
	"time"

	"ursula/core/base/trace"
	"ursula/core/objstore"
)

// Options say who is told of calls beside Stats.
type Options struct {
	Tracer trace.Tracer // of calls whose request is traced; nil traces nothing
	// Called, if not nil, is told of each call that has ended, with its duration and
	// whether the store carried it out. It must not block.
	Called func(op Operation, took time.Duration, done bool)
}

// Store observes another bucket.
type Store struct {
	of      objstore.Store
	options Options
	count   [operations]counters
}

var _ objstore.Store = (*Store)(nil)

// New returns a Bucket that observes b.
func New(b objstore.Store, o Options) *Store { return &Store{of: b, options: o} }

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	c := b.begin(ctx, Put, key)
	err := b.of.Put(ctx, key, parts...)
	c.end(size(parts), err)
	return err
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	c := b.begin(ctx, Get, key)
	n, err := b.of.Get(ctx, key, dst, offset)
	c.end(n, err)
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	c := b.begin(ctx, Stat, key)
	object, err := b.of.Stat(ctx, key)
	c.end(0, err)
	return object, err
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	c := b.begin(ctx, Delete, key)
	err := b.of.Delete(ctx, key)
	c.end(0, err)
	return err
}

// List implements objstore.Store. The call lasts until the caller has seen the last object.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		c, failure := b.begin(ctx, List, prefix), error(nil)
		for object, err := range b.of.List(ctx, prefix) {
			failure = err
			if !yield(object, err) {
				break
			}
		}
		c.end(0, failure)
	}
}

func size(parts [][]byte) (n int) {
	for _, p := range parts {
		n += len(p)
	}
	return n
}
