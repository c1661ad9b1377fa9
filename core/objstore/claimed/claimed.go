// Package claimed keeps a store closed until it is known to be the caller's own. Another
// store may have other objects under the same keys there.
//
// Calls wait for the first answer to the question whose the store is. Unless it is yes,
// they fail with objstore.ErrUnavailable until the answer is yes. The package does not ask the
// question.
package claimed

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"ursula/core/objstore"
)

var errUnclaimed = fmt.Errorf("%w: it was not reached yet to check whose it is", objstore.ErrUnavailable)

// Store is a store that may be somebody else's.
type Store struct {
	of    objstore.Copies
	own   atomic.Bool
	first chan struct{} // closed with the first answer
	once  sync.Once
}

var _ objstore.Copies = (*Store)(nil)

// New returns a Store that is closed.
func New(b objstore.Copies) *Store { return &Store{of: b, first: make(chan struct{})} }

// Answer says whether the store is the caller's own, as far as it is known now. It may be
// called concurrently with everything.
func (b *Store) Answer(own bool) {
	b.own.Store(own)
	b.once.Do(func() { close(b.first) })
}

// Answered is closed with the first answer.
func (b *Store) Answered() <-chan struct{} { return b.first }

// Own says whether the store is known to be the caller's own.
func (b *Store) Own() bool { return b.own.Load() }

// check returns nil once the store is known to be the caller's own.
func (b *Store) check(ctx context.Context) error {
	if b.Own() {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-b.first:
	}
	if !b.Own() {
		return errUnclaimed
	}
	return nil
}

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := b.check(ctx); err != nil {
		return err
	}
	return b.of.Put(ctx, key, parts...)
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := b.check(ctx); err != nil {
		return 0, err
	}
	return b.of.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := b.check(ctx); err != nil {
		return objstore.Object{}, err
	}
	return b.of.Stat(ctx, key)
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	if err := b.check(ctx); err != nil {
		return err
	}
	return b.of.Delete(ctx, key)
}

// List implements objstore.Store.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if err := b.check(ctx); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		b.of.List(ctx, prefix)(yield)
	}
}

// Forget implements objstore.Copies.
func (b *Store) Forget(key string) { b.of.Forget(key) }

// Ahead implements objstore.Copies. It does not wait for the answer.
func (b *Store) Ahead(ctx context.Context, key string, offset, length int64) {
	if b.own.Load() {
		b.of.Ahead(ctx, key, offset, length)
	}
}
