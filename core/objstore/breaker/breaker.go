// Package breaker spares an object store that refuses or hangs, and the callers who
// would wait for it.
//
// At most 64 calls are under way. After three in a row without an answer all calls fail at
// once, except for a probe now and then: the next call after a pause that grows to 15 s.
// The first probe with an answer ends this. A store that is down for five minutes therefore
// gets fewer than 100 calls, however many readers there are.
//
// An error such as objstore.ErrNotFound is an answer. Only what the port calls unavailable is
// none, and a call that ended with its context after a second or later. The package does not
// repeat calls, and does not know what they are for.
package breaker

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// Store passes calls on to another bucket while that answers. Errors of calls that it does
// not pass on wrap objstore.ErrUnavailable and say since when and why.
type Store struct {
	of     objstore.Conditional
	slots  chan struct{} // one element for each call under way, probes apart
	health health
}

var _ objstore.Conditional = (*Store)(nil)

// New returns a Bucket before b. A nil logger discards.
func New(b objstore.Conditional, log *slog.Logger) *Store {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Store{
		of: b, slots: make(chan struct{}, mostCalls),
		health: health{log: log, spell: newSpell(), pauses: backoff.Backoff{Schedule: backoff.Schedule{Longest: longestPause}}},
	}
}

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.pass(ctx, func() error { return b.of.Put(ctx, key, parts...) })
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = b.pass(ctx, func() error { n, err = b.of.Get(ctx, key, dst, offset); return err })
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = b.pass(ctx, func() error { o, err = b.of.Stat(ctx, key); return err })
	return o, err
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	return b.pass(ctx, func() error { return b.of.Delete(ctx, key) })
}

// Create implements objstore.Conditional.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (v objstore.Version, err error) {
	err = b.pass(ctx, func() error { v, err = b.of.Create(ctx, key, parts...); return err })
	return v, err
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (v objstore.Version, err error) {
	err = b.pass(ctx, func() error { v, err = b.of.Replace(ctx, key, old, parts...); return err })
	return v, err
}

// Read implements objstore.Conditional.
func (b *Store) Read(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, err error) {
	err = b.pass(ctx, func() error { content, v, err = b.of.Read(ctx, key, limit); return err })
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (b *Store) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = b.pass(ctx, func() error { content, v, age, err = b.of.ReadAged(ctx, key, limit); return err })
	return content, v, age, err
}

// List implements objstore.Store. The call ends with the first object: the loop may call the
// bucket, too.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		c, err := b.begin(ctx)
		if err != nil {
			yield(objstore.Object{}, err)
			return
		}
		for object, err := range b.of.List(ctx, prefix) {
			c.end(ctx, err)
			if !yield(object, err) {
				return
			}
		}
		c.end(ctx, nil)
	}
}

func (b *Store) pass(ctx context.Context, send func() error) error {
	c, err := b.begin(ctx)
	if err != nil {
		return err
	}
	err = send()
	c.end(ctx, err)
	return err
}
