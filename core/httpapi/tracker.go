package httpapi

import (
	"context"
	"sync/atomic"

	"ursula/core/base/dirty"
)

// requestTracker counts the requests and live readers in progress, and rejects new ones while the
// server drains for a shutdown. It uses atomics instead of a lock, because every request passes
// through it.
type requestTracker struct {
	active   atomic.Int64
	draining atomic.Bool
	drained  chan struct{} // signalled when active falls to zero during a drain

	live      atomic.Int64 // open long-polls and SSE connections
	dismisser *dismisser
}

func newRequestTracker() *requestTracker {
	return &requestTracker{drained: make(chan struct{}, 1), dismisser: newDismisser()}
}

// enter registers a request. It returns false if the server is draining, and the request must then
// be rejected.
//
// enter increments the count first and checks for a drain second. With this order, a concurrent
// drain cannot miss the request: either the drain sees the count and waits, or the request sees the
// drain.
func (t *requestTracker) enter() bool {
	t.active.Add(1)
	if t.draining.Load() {
		t.leave()
		return false
	}
	return true
}

func (t *requestTracker) leave() {
	if t.active.Add(-1) == 0 && t.draining.Load() {
		dirty.Wake(t.drained)
	}
}

// wait blocks until no request is active. It returns ctx's error if ctx ends first. Set t.draining
// before calling wait. Otherwise the last request to finish does not signal t.drained, and wait is
// not woken.
func (t *requestTracker) wait(ctx context.Context) error {
	for t.active.Load() > 0 {
		select {
		case <-t.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// beginLive registers a live reader, separately from its request, because an SSE connection over
// HTTP/1.1 outlives the request. The reader must end when the returned context does, and the caller
// must then call endLive.
func (t *requestTracker) beginLive() context.Context {
	t.live.Add(1)
	t.active.Add(1)
	return t.dismisser.join()
}

func (t *requestTracker) endLive() {
	t.live.Add(-1)
	t.leave()
}

// drain implements Handler.Drain.
func (t *requestTracker) drain(ctx context.Context) error {
	t.draining.Store(true)
	t.dismisser.stop()
	return t.wait(ctx)
}
