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
}

func newGate() gate { return gate{empty: make(chan struct{}, 1)} }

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
func (h *Handler) beginLive() {
	h.live.Add(1)
	h.gate.inside.Add(1)
}

func (h *Handler) endLive() {
	h.live.Add(-1)
	h.gate.leave()
}

// LiveReaders is the number of long-polls and SSE connections that are open.
func (h *Handler) LiveReaders() int { return int(h.live.Load()) }

// Drain refuses new requests with 503, ends live reads cleanly, and returns when all
// requests are done, or with ctx's error. Keep the listener open until it returns, so that
// clients get the 503.
func (h *Handler) Drain(ctx context.Context) error {
	h.gate.shut.Store(true)
	h.stopLive()
	return h.gate.wait(ctx)
}
