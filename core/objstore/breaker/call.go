package breaker

import (
	"context"
	"errors"
	"time"

	"ursula/core/objstore"
)

const (
	mostCalls = 64          // under way at a time
	leastWait = time.Second // a call that its caller ends sooner says nothing about the store
)

// call is one that the store gets.
type call struct {
	of    *Store
	spell *spell // in which it began
	probe bool
	begun time.Time
	ended bool
}

// begin waits until a call may be sent, or returns why it must not be.
func (b *Store) begin(ctx context.Context) (*call, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s, probe, err := b.health.admit(time.Now())
	if err != nil {
		return nil, err
	}
	if !probe {
		if err := b.acquire(ctx, s); err != nil {
			return nil, err
		}
	}
	return &call{of: b, spell: s, probe: probe, begun: time.Now()}, nil
}

// acquire waits for a slot while the spell lasts.
func (b *Store) acquire(ctx context.Context, s *spell) error {
	select {
	case <-s.over:
		return s.refusal
	case <-ctx.Done():
		return ctx.Err()
	case b.slots <- struct{}{}:
	}
	select {
	case <-s.over: // at the same time
		<-b.slots
		return s.refusal
	default:
		return nil
	}
}

// end notes the outcome of a call. Only the first one of a call counts.
func (c *call) end(ctx context.Context, err error) {
	if c.ended {
		return
	}
	c.ended = true
	c.of.health.note(c.spell, judge(ctx, err, time.Since(c.begun)), err)
	if !c.probe {
		<-c.of.slots
	}
}

// verdict is what the outcome of a call says about the store.
type verdict int

const (
	nothing verdict = iota
	answers
	fails
)

func judge(ctx context.Context, err error, took time.Duration) verdict {
	switch {
	case errors.Is(err, objstore.ErrKey): // never sent
		return nothing
	case !errors.Is(err, objstore.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
		return answers
	case ctx.Err() != nil && took < leastWait:
		return nothing
	}
	return fails
}
