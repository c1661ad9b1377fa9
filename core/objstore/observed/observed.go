// Package observed wraps an object store, and reports the outcome of each call to three consumers:
//
//   - Statistics and traces, which cover the calls that reach the store.
//   - The health state, which says whether the store works for this process (see Status).
//   - An optional circuit breaker, which rejects calls while the store does not answer (see
//     Options.Breaker).
//
// The outcome is classified once, in outcome.go. Objects and the store's errors pass unchanged, and
// no call is retried. Put the wrapper below any cache, so that cache hits are not counted.
package observed

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"ursula/core/base/trace"
	"ursula/core/objstore"
)

// Options configure a Store. All are optional, and the functions must not block.
type Options struct {
	// Tracer gets a span for each call whose request is traced.
	Tracer trace.Tracer
	// Called is called after each call that reached the store. done is false if the call counts as
	// failed.
	Called func(op Operation, took time.Duration, done bool)
	// NotFound is called with each key that a read did not find.
	NotFound func(key string)
	// Conflict is called with the key of each conditional write that lost.
	Conflict func(key string)

	// Breaker turns the circuit breaker on. At most 64 calls are then in flight, and after three
	// consecutive calls without an answer, calls fail at once until the store answers again. The
	// error of a rejected call wraps objstore.ErrUnavailable, and says since when and why.
	// Refusals that may concern one key count only while no read at all gets another answer.
	Breaker bool
	// Log records when the breaker opens and closes.
	Log *slog.Logger
}

// Store observes another store. Its methods may be called concurrently.
type Store struct {
	inner      objstore.Store
	options    Options
	count      Stats
	health     health
	unreadable unreadable
	breaker    *breaker // nil unless Options.Breaker is set
}

var _ objstore.Store = (*Store)(nil)

// New returns a Store that observes inner.
func New(inner objstore.Store, o Options) *Store {
	s := &Store{inner: inner, options: o}
	if o.Breaker {
		s.breaker = newBreaker(o.Log)
	}
	return s
}

// Put implements objstore.Store.
func (s *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return s.do(ctx, Put, key, func() (int, error) { return objstore.Size(parts), s.inner.Put(ctx, key, parts...) })
}

// Get implements objstore.Store.
func (s *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = s.do(ctx, Get, key, func() (int, error) {
		n, err = s.inner.Get(ctx, key, dst, offset)
		return n, err
	})
	return n, err
}

// Stat implements objstore.Store.
func (s *Store) Stat(ctx context.Context, key string) (object objstore.Object, err error) {
	err = s.do(ctx, Stat, key, func() (int, error) {
		object, err = s.inner.Stat(ctx, key)
		return 0, err
	})
	return object, err
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.do(ctx, Delete, key, func() (int, error) { return 0, s.inner.Delete(ctx, key) })
}

// List implements objstore.Store. Its duration includes the caller's loop.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		c, err := s.begin(ctx, List, prefix)
		if err != nil {
			yield(objstore.Object{}, err)
			return
		}
		var object objstore.Object
		for object, err = range s.inner.List(ctx, prefix) {
			// The first result frees the breaker's slot, because the caller's loop may call the
			// store too.
			c.release(ctx, c.narrow(classify(err), err), err)
			if !yield(object, err) {
				break
			}
		}
		c.end(ctx, 0, err)
	}
}

// Conditional observes a store that several writers share. Create and Replace are counted
// as Put, and Read as Get.
type Conditional struct {
	*Store
	inner objstore.Conditional
}

var _ objstore.Conditional = (*Conditional)(nil)

// NewConditional returns a Conditional that observes inner.
func NewConditional(inner objstore.Conditional, o Options) *Conditional {
	return &Conditional{New(inner, o), inner}
}

// Create implements objstore.Conditional.
func (s *Conditional) Create(ctx context.Context, key string, parts ...[]byte) (v objstore.Version, err error) {
	err = s.do(ctx, Put, key, func() (int, error) {
		v, err = s.inner.Create(ctx, key, parts...)
		return objstore.Size(parts), err
	})
	return v, err
}

// Replace implements objstore.Conditional.
func (s *Conditional) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (v objstore.Version, err error) {
	err = s.do(ctx, Put, key, func() (int, error) {
		v, err = s.inner.Replace(ctx, key, old, parts...)
		return objstore.Size(parts), err
	})
	return v, err
}

// Read implements objstore.Conditional.
func (s *Conditional) Read(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, err error) {
	err = s.do(ctx, Get, key, func() (int, error) {
		content, v, err = s.inner.Read(ctx, key, limit)
		return len(content), err
	})
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (s *Conditional) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = s.do(ctx, Get, key, func() (int, error) {
		content, v, age, err = s.inner.ReadAged(ctx, key, limit)
		return len(content), err
	})
	return content, v, age, err
}
