// Package quota limits the bytes that many goroutines hold together.
//
// Both of its types admit an amount above the limit if nothing else is held, so no amount is
// refused or delayed for ever. A nil value has no limit. Unlike package fair, they do not tell
// their users apart.
package quota

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// Counter refuses what exceeds its limit.
type Counter struct {
	limit int64
	held  atomic.Int64
}

// NewCounter returns a Counter, or nil if limit is 0.
func NewCounter(limit int64) *Counter {
	if limit == 0 {
		return nil
	}
	return &Counter{limit: limit}
}

// Take takes n more bytes for a caller that holds own bytes already, and reports whether it could.
func (c *Counter) Take(n, own int) bool {
	if c == nil {
		return true
	}
	held := c.held.Add(int64(n))
	if held <= c.limit || held == int64(n+own) {
		return true
	}
	c.held.Add(-int64(n))
	return false
}

// Release returns n bytes.
func (c *Counter) Release(n int) {
	if c != nil {
		c.held.Add(-int64(n))
	}
}

// Queue blocks acquisitions that exceed its limit, and serves them in FIFO order.
type Queue struct {
	limit int64
	free  *semaphore.Weighted
}

// NewQueue returns a Queue, or nil if limit is 0.
func NewQueue(limit int64) *Queue {
	if limit == 0 {
		return nil
	}
	return &Queue{limit, semaphore.NewWeighted(limit)}
}

// Acquire waits for n bytes until ctx ends. Unless it fails, the caller passes n to Release.
func (q *Queue) Acquire(ctx context.Context, n int64) error {
	if q == nil {
		return nil
	}
	return q.free.Acquire(ctx, min(n, q.limit))
}

// Release returns n bytes.
func (q *Queue) Release(n int64) {
	if q != nil {
		q.free.Release(min(n, q.limit))
	}
}

// Queues holds a Queue for each of few names, so that a user of one never waits for the user of
// another.
type Queues struct {
	Limit int64 // limit of each queue

	queues sync.Map
}

// Of returns the Queue of a name.
func (q *Queues) Of(name string) *Queue {
	queue, ok := q.queues.Load(name)
	if !ok {
		queue, _ = q.queues.LoadOrStore(name, NewQueue(q.Limit))
	}
	return queue.(*Queue)
}
