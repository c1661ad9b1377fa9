package observed

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/trace"
	"ursula/core/objstore"
)

// call is one call to the store, from the caller's request to its outcome.
type call struct {
	store     *Store
	op        Operation
	key       string
	requested time.Time  // when the caller asked
	sent      time.Time  // when the breaker admitted the call
	permit    permit     // zero without a breaker, and after release
	span      trace.Span // nil if the request is not traced
}

// do runs send unless the breaker rejects the call. send returns the number of bytes that it
// transferred.
func (s *Store) do(ctx context.Context, op Operation, key string, send func() (int, error)) error {
	c, err := s.begin(ctx, op, key)
	if err != nil {
		return err
	}
	size, err := send()
	c.end(ctx, size, err)
	return err
}

// begin waits until the breaker admits a call. A rejected call counts against the store's
// health, but is not in the statistics or traces.
func (s *Store) begin(ctx context.Context, op Operation, key string) (c call, err error) {
	now := time.Now()
	c = call{store: s, op: op, key: key, requested: now, sent: now}
	if s.breaker != nil {
		c.permit, err = s.breaker.acquire(ctx)
		if err != nil {
			c.recordHealth(ctx, classify(err), err)
			return c, err
		}
		c.sent = time.Now()
	}
	if s.options.Tracer == nil {
		return c, nil
	}
	if request := s.options.Tracer.Span(ctx); request != nil {
		c.span = request.Child("object/"+op.String(), trace.Client, c.sent)
		c.span.Note(trace.Attribute{Key: "ursula.object", Text: key})
	}
	return c, nil
}

// end reports the outcome of a call that reached the store.
func (c *call) end(ctx context.Context, size int, err error) {
	o, options := c.narrow(classify(err), err), &c.store.options
	c.measure(size, o.done(), err)
	c.release(ctx, o, err)
	if o == notFound && c.op != List && options.NotFound != nil && !objstore.IsUnreported(ctx) {
		options.NotFound(c.key)
	}
	if o == conflict && options.Conflict != nil {
		options.Conflict(c.key)
	}
	if took := time.Since(c.sent); o.done() && o != canceled && took > slowThreshold(size) {
		o, err = otherError, fmt.Errorf("%w: %v of %d bytes took %v", errSlow, c.op, size, took.Round(time.Millisecond))
	}
	c.recordHealth(ctx, o, err)
}

var errSlow = errors.New("the store is too slow")

// slowThreshold returns how long a call that transfers size bytes may take in a healthy store. A
// slower one counts against the store's health even if it succeeds: a leader with such a store
// cannot keep up with checkpoints, and must transfer its groups to a node that can.
func slowThreshold(size int) time.Duration {
	const forAny, forEachMiB = 5 * time.Second, time.Second
	return forAny + time.Duration(size>>20)*forEachMiB
}

// measure counts and times the call, and ends its span.
func (c *call) measure(size int, done bool, err error) {
	c.store.count[c.op].add(size, done)
	now := time.Now()
	if called := c.store.options.Called; called != nil {
		called(c.op, now.Sub(c.sent), done)
	}
	if done {
		err = nil
	}
	if c.span != nil {
		c.span.End(now, err)
	}
}

// release reports the outcome to the breaker. Only the first release of a call has an effect.
func (c *call) release(ctx context.Context, o outcome, err error) {
	if c.permit != (permit{}) {
		c.store.breaker.release(c.permit, o.forBreaker(abandoned(ctx, c.sent)), err)
		c.permit = permit{}
	}
}

// recordHealth reports the outcome to the health state. The time spent waiting for the breaker
// counts as part of the call. Listings are ignored, because neither appends nor reads need them.
func (c *call) recordHealth(ctx context.Context, o outcome, err error) {
	if c.op == List {
		return
	}
	switch o.forHealth(abandoned(ctx, c.requested)) {
	case success:
		c.store.health.record(kindOf(c.op), c.requested, time.Now(), nil, false)
	case failure:
		if o == canceled { // the store's fault is its silence
			err = fmt.Errorf("%w: %v had no answer after %v", errSlow, c.op, time.Since(c.requested).Round(time.Millisecond))
		}
		impatient := o == canceled || ctx.Err() != nil && time.Since(c.requested) < slowThreshold(0)
		c.store.health.record(kindOf(c.op), c.requested, time.Now(), err, impatient)
	}
}
