package httpapi

import (
	"context"
	"sync/atomic"

	"ursula/core/base/dirty"
)

// gate counts the requests and live readers under way, and refuses new ones during a drain.
// Every request enters it, so it takes no lock.
type gate struct {
	inside atomic.Int64
	shut   atomic.Bool
	empty  chan struct{} // holds a token when the last one has left the shut gate

	live     atomic.Int64    // open long-polls and SSE connections
	stop     context.Context // of live readers; done at a drain
	stopLive func()          // cancels stop and wakes the live readers
}

func newGate(tails Tails) *gate {
	stop, cancel := context.WithCancel(context.Background())
	return &gate{empty: make(chan struct{}, 1), stop: stop, stopLive: func() { cancel(); tails.WakeAll() }}
}

// enter counts a request in, unless the gate is shut. It counts first and looks second, so
// that no request can enter after wait has seen a count of zero.
func (g *gate) enter() bool {
	g.inside.Add(1)
	if g.shut.Load() {
		g.leave()
		return false
	}
	return true
}

func (g *gate) leave() {
	if g.inside.Add(-1) == 0 && g.shut.Load() {
		dirty.Wake(g.empty)
	}
}

// wait returns when the count of the shut gate is zero, or with ctx's error.
func (g *gate) wait(ctx context.Context) error {
	for g.inside.Load() > 0 {
		select {
		case <-g.empty:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// beginLive counts a live reader in. Its request calls it, which an SSE connection over
// HTTP/1.1 outlives. The caller calls endLive later.
func (g *gate) beginLive() {
	g.live.Add(1)
	g.inside.Add(1)
}

func (g *gate) endLive() {
	g.live.Add(-1)
	g.leave()
}

// drain implements Handler.Drain.
func (g *gate) drain(ctx context.Context) error {
	g.shut.Store(true)
	g.stopLive()
	return g.wait(ctx)
}
