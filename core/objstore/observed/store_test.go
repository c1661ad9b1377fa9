package observed_test

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"ursula/core/objstore"
)

// store has one object, and behaves as it is told.
type store struct {
	objstore.Conditional
	behaviour atomic.Pointer[behaviour]
	requests  atomic.Int64
}

type behaviour func(context.Context) error

func newStore(b behaviour) *store {
	s := new(store)
	s.behave(b)
	return s
}

func (s *store) behave(b behaviour) { s.behaviour.Store(&b) }

func works(context.Context) error { return nil }

func refuses(context.Context) error { return fmt.Errorf("get a.x: %w: 503", objstore.ErrUnavailable) }

// hangs until the caller leaves or the adapter gives up, as the port demands.
func hangs(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(30 * time.Second):
		return fmt.Errorf("get a.x: %w: no answer", objstore.ErrUnavailable)
	}
}

func get(ctx context.Context, b objstore.Store) error {
	_, err := b.Get(ctx, "a.x", make([]byte, 1), 0)
	return err
}

func (s *store) Get(ctx context.Context, _ string, dst []byte, _ int64) (int, error) {
	s.requests.Add(1)
	if err := (*s.behaviour.Load())(ctx); err != nil {
		return 0, err
	}
	return len(dst), nil
}

func (s *store) Delete(ctx context.Context, _ string) error { return (*s.behaviour.Load())(ctx) }

func (s *store) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{Key: "a.x", Size: 1}, nil) }
}
