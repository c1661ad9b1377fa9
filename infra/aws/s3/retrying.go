package s3

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// retryFor is how long after its first failure a call is still repeated.
const retryFor = 30 * time.Second

// Retrying repeats reads, listings and uploads after temporary errors, so that one dropped
// connection does not end a command that makes millions of requests. It repeats nothing until the
// store has answered once: a wrong address fails at once.
//
// Conditional writes and deletions are sent once. An attempt that arrives late could undo what
// follows it.
type Retrying struct {
	objstore.Opened
	answered atomic.Bool
}

// Beside returns a Retrying for a view of the same bucket, which need not answer first if r has.
func (r *Retrying) Beside(view *View) *Retrying {
	other := &Retrying{Opened: view}
	other.answered.Store(r.answered.Load())
	return other
}

// retryState tracks the failures in a row of one call.
type retryState struct {
	store  *Retrying
	pauses backoff.Backoff
	end    time.Time
}

func (r *Retrying) begin() retryState {
	return retryState{store: r, pauses: backoff.Backoff{Schedule: backoff.Schedule{First: 100 * time.Millisecond, Longest: 2 * time.Second}}}
}

// again reports whether a call that ended with err is to be repeated, and waits for that.
func (a *retryState) again(ctx context.Context, err error) bool {
	if !errors.Is(err, objstore.ErrUnavailable) {
		a.store.answered.Store(true)
		return false
	}
	if a.end.IsZero() {
		a.end = time.Now().Add(retryFor)
	}
	return Temporary(err) && a.store.answered.Load() && time.Now().Before(a.end) && backoff.Sleep(ctx, a.pauses.Next()) == nil
}

// Do repeats any other call to the same store. It is a Retry.
func (r *Retrying) Do(ctx context.Context, call func() error) error {
	for a := r.begin(); ; {
		if err := call(); !a.again(ctx, err) {
			return err
		}
	}
}

// Put implements objstore.Store.
func (r *Retrying) Put(ctx context.Context, key string, parts ...[]byte) error {
	return r.Do(ctx, func() error { return r.Opened.Put(ctx, key, parts...) })
}

// Get implements objstore.Store.
func (r *Retrying) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = r.Do(ctx, func() error { n, err = r.Opened.Get(ctx, key, dst, offset); return err })
	return n, err
}

// Stat implements objstore.Store.
func (r *Retrying) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = r.Do(ctx, func() error { o, err = r.Opened.Stat(ctx, key); return err })
	return o, err
}

// Read implements objstore.Conditional.
func (r *Retrying) Read(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, err error) {
	err = r.Do(ctx, func() error { content, v, err = r.Opened.Read(ctx, key, limit); return err })
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (r *Retrying) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = r.Do(ctx, func() error { content, v, age, err = r.Opened.ReadAged(ctx, key, limit); return err })
	return content, v, age, err
}

// List implements objstore.Store. A listing that is repeated skips the keys that it has yielded.
func (r *Retrying) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for a, yielded := r.begin(), ""; ; {
			var failure error
			skip := yielded
			for object, err := range r.Opened.List(ctx, prefix) {
				failure = err
				if err != nil || object.Key <= skip {
					continue
				}
				r.answered.Store(true)
				a, yielded = r.begin(), object.Key
				if !yield(object, nil) {
					return
				}
			}
			if a.again(ctx, failure) {
				continue
			}
			if failure != nil {
				yield(objstore.Object{}, failure)
			}
			return
		}
	}
}
