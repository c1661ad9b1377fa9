// Package monitored tells whether an object store works for this process.
//
// It watches the calls that others make. Reads, writes and deletions are judged separately,
// because a policy can deny one kind and allow the others. The store is failing when one kind has
// failed for five seconds without a success. It is recovering from the first success until it has
// worked for 30 seconds, and each relapse within an hour doubles that time.
//
// Probes settle what other calls leave open. They are sent only after a failure or on request,
// so a store that works gets no additional requests.
package monitored

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"ursula/core/objstore"
)

// Options configure a Bucket. All are optional.
type Options struct {
	// NotFound is called with each key that a read did not find. It must not block.
	NotFound func(key string)
	// Conflict is called with the key of each conditional write that lost. It must not block.
	Conflict func(key string)
}

// Store passes all calls to another bucket unchanged, and records their outcomes.
type Store struct {
	of      objstore.Conditional
	options Options
	history history
}

var _ objstore.Conditional = (*Store)(nil)

// New returns a Bucket that watches b.
func New(b objstore.Conditional, o Options) *Store {
	if o.NotFound == nil {
		o.NotFound = func(string) {}
	}
	if o.Conflict == nil {
		o.Conflict = func(string) {}
	}
	return &Store{of: b, options: o}
}

// Status describes the store now. It does not wait.
func (b *Store) Status() Status { return b.history.status(time.Now()) }

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.watch(ctx, writes, key, func() error { return b.of.Put(ctx, key, parts...) })
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = b.watch(ctx, reads, key, func() error { n, err = b.of.Get(ctx, key, dst, offset); return err })
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = b.watch(ctx, reads, key, func() error { o, err = b.of.Stat(ctx, key); return err })
	return o, err
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	return b.watch(ctx, deletions, key, func() error { return b.of.Delete(ctx, key) })
}

// Create implements objstore.Conditional.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (v objstore.Version, err error) {
	err = b.watch(ctx, writes, key, func() error { v, err = b.of.Create(ctx, key, parts...); return err })
	return v, err
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (v objstore.Version, err error) {
	err = b.watch(ctx, writes, key, func() error { v, err = b.of.Replace(ctx, key, old, parts...); return err })
	return v, err
}

// Read implements objstore.Conditional.
func (b *Store) Read(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, err error) {
	err = b.watch(ctx, reads, key, func() error { content, v, err = b.of.Read(ctx, key, limit); return err })
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (b *Store) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = b.watch(ctx, reads, key, func() error { content, v, age, err = b.of.ReadAged(ctx, key, limit); return err })
	return content, v, age, err
}

// List implements objstore.Store. Listings are not judged: neither appends nor reads need them.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return b.of.List(ctx, prefix)
}

// leastWait is how long a call must have lasted for its cancellation to count as a failure.
const leastWait = time.Second

func (b *Store) watch(ctx context.Context, k kind, key string, call func() error) error {
	began := time.Now()
	err := call()
	failure := err
	switch {
	case err == nil, err == io.EOF, errors.Is(err, objstore.ErrTooLarge):
		failure = nil
	case errors.Is(err, objstore.ErrNotFound):
		failure = nil
		b.options.NotFound(key)
	case errors.Is(err, objstore.ErrConflict):
		failure = nil
		b.options.Conflict(key)
	case errors.Is(err, objstore.ErrKey), ctx.Err() != nil && time.Since(began) < leastWait:
		return err // says nothing about the store
	}
	b.history.record(k, began, time.Now(), failure)
	return err
}
