package transport

import (
	"context"
	"fmt"
	"time"

	"ursula/core/base/rpc"
)

const (
	// windowCalls is less than the peer admits. The rest is for calls with priority, also at releases up to 0.6, where all
	// methods share maxCalls.
	windowCalls = maxCalls - 32
	// windowTimeout limits the wait for a place in a window.
	windowTimeout = 2 * time.Second
)

// window holds a value for each call in flight of one method on one connection. Further callers wait in the order of their
// arrival. If the peer refused them instead, those who have just been answered would always be back first.
type window chan struct{}

// newWindows returns a window for each method that carries the work of clients.
func newWindows() map[rpc.Method]window {
	windows := make(map[rpc.Method]window)
	for _, m := range rpc.Methods(rpc.Nodes | rpc.Edges) {
		if m.ForClients() {
			windows[m] = make(window, windowCalls)
		}
	}
	return windows
}

// acquire takes a place. It need not watch the connection, whose end fails the calls that hold the places.
func (w window) acquire(ctx context.Context, over <-chan struct{}) error {
	select {
	case w <- struct{}{}:
		return nil
	default:
	}
	timeout := time.NewTimer(windowTimeout)
	defer timeout.Stop()
	select {
	case w <- struct{}{}:
		return nil
	case <-over:
		return unreachable(errOver)
	case <-timeout.C:
		return busy(fmt.Errorf("%d calls are in flight", windowCalls))
	case <-ctx.Done():
		return busy(context.Cause(ctx))
	}
}

func (w window) release() { <-w }

// priorityOf returns the mode Priority for the cluster's own calls and their answers, and else 0.
func priorityOf(m rpc.Method) Mode {
	if m.ForClients() {
		return 0
	}
	return Priority
}
