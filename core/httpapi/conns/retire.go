package conns

import (
	"context"
	"slices"
	"time"

	"ursula/core/base/backoff"
)

// Retire closes the listening socket. Accept then blocks until Close, so the HTTP server goes on
// serving the open connections.
func (l *Listener) Retire() error {
	if l.retired.Swap(true) {
		return nil
	}
	return l.Listener.Close()
}

const settlePoll = 5 * time.Millisecond

// WaitIdle waits until no connection is in use, for at most Options.KeepUsed. A client that has
// just connected, or has just got a response, may be sending a request, which would fail if its
// connection were closed as idle.
func (l *Listener) WaitIdle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.options.KeepUsed)
	defer cancel()
	for l.inUse() && backoff.Sleep(ctx, settlePoll) == nil {
	}
}

func (l *Listener) inUse() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	used, accepted := l.usedSince(), time.Now().Add(-l.options.KeepUsed)
	return slices.ContainsFunc(l.conns, func(c *Conn) bool {
		state := c.state.Load()
		return state == active || state > used || c.AcceptedAfter(accepted)
	})
}
