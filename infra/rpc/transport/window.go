package transport

import (
	"context"
	"fmt"
	"time"

	"ursula/core/base/rpc"
)

const (
	// windowCalls is less than the peer admits. The rest is for calls with priority.
	windowCalls = maxCalls - 32
	// windowTimeout limits the wait for a slot.
	windowTimeout = 2 * time.Second
)

// window is a FIFO semaphore for the calls in flight of one method on one connection. If the peer
// refused excess calls instead, callers that were just answered would starve those that back off.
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

// acquire takes a slot. It need not watch the connection: when that closes, the calls in flight
// fail and release their slots.
func (w window) acquire(ctx context.Context, canceled <-chan struct{}) error {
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
	case <-canceled:
		return unreachable(errCanceled)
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
