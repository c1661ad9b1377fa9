package search

import (
	"context"
	"sync"
)

const (
	// requestsAtOnce hides the latency of a store.
	requestsAtOnce = 128
	// bytesAtOnce bounds the results that one inOrder has in memory. A larger one is alone.
	bytesAtOnce = 256 << 20
)

// inOrder calls produce for the numbers below n in parallel, and consume with the results in their
// order, so that the outcome does not depend on timing. size estimates the bytes of a result.
func inOrder[T any](
	ctx context.Context, n int, size func(i int) int64, produce func(ctx context.Context, i int) (T, error), consume func(i int, result T) error,
) error {
	type outcome struct {
		result T
		err    error
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pending []chan outcome
	var held int64
	for i, next := 0, 0; i < n; i++ {
		for ; next < n && (next == i || len(pending) < requestsAtOnce && held+size(next) <= bytesAtOnce); next++ {
			done, number := make(chan outcome, 1), next
			pending, held = append(pending, done), held+size(next)
			running.Go(func() {
				result, err := produce(ctx, number)
				done <- outcome{result, err}
			})
		}
		o := <-pending[0]
		pending, held = pending[1:], held-size(i)
		if o.err == nil {
			o.err = consume(i, o.result)
		}
		if o.err != nil {
			return o.err
		}
	}
	return ctx.Err()
}

// once computes a value for the first caller that needs it, while others wait. A failure is not
// kept.
type once[T any] struct {
	turn  chan struct{}
	value T
	done  bool
}

func newOnce[T any]() *once[T] { return &once[T]{turn: make(chan struct{}, 1)} }

func (o *once[T]) get(ctx context.Context, compute func() (T, error)) (value T, err error) {
	select {
	case o.turn <- struct{}{}:
		defer func() { <-o.turn }()
	case <-ctx.Done():
		return value, ctx.Err()
	}
	if !o.done {
		o.value, err = compute()
		o.done = err == nil
	}
	return o.value, err
}
