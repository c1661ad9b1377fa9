package httpapi

import (
	"context"
	"sync/atomic"

	"ursula/core/base/dirty"
)

// requestTracker counts the requests and live readers in progress, and rejects new ones during a drain. Every request
// passes through it, so it takes no lock.
type requestTracker struct {
	active   atomic.Int64
	draining atomic.Bool
	drained  chan struct{} // signalled when active falls to zero during a drain

	live     atomic.Int64    // open long-polls and SSE connections
	stop     context.Context // of live readers; done at a drain
	stopLive func()          // cancels stop and wakes the live readers
}

func newRequestTracker(tails Tails) *requestTracker {
	stop, cancel := context.WithCancel(context.Background())
	return &requestTracker{drained: make(chan struct{}, 1), stop: stop, stopLive: func() { cancel(); tails.WakeAll() }}
}

// enter registers a request, or returns false during a drain. It increments the count before it checks for a drain, so
// a concurrent drain either sees this request and waits for it, or is seen by this request, which is then rejected.
func (g *requestTracker) enter() bool {
	g.active.Add(1)
	if g.draining.Load() {
		g.leave()
		return false
	}
	return true
}

func (g *requestTracker) leave() {
	if g.active.Add(-1) == 0 && g.draining.Load() {
		dirty.Wake(g.drained)
	}
}

// wait blocks during a drain until no request is active, or returns ctx's error.
func (g *requestTracker) wait(ctx context.Context) error {
	for g.active.Load() > 0 {
		select {
		case <-g.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// beginLive registers a live reader, separately from its request, because an SSE connection over HTTP/1.1 outlives the
// request. The caller must call endLive later.
func (g *requestTracker) beginLive() {
	g.live.Add(1)
	g.active.Add(1)
}

func (g *requestTracker) endLive() {
	g.live.Add(-1)
	g.leave()
}

// drain implements Handler.Drain.
func (g *requestTracker) drain(ctx context.Context) error {
	g.draining.Store(true)
	g.stopLive()
	return g.wait(ctx)
}
