package group

import (
	"context"
	"time"
)

// LimitElectionWait returns a context that ends after timeout, with the cause
// context.DeadlineExceeded, unless this node leads e's group by then. A plain deadline would also
// interrupt the commit that follows a late election, and leave the command's outcome unknown.
//
// If this node already leads, LimitElectionWait returns ctx and starts no timer.
func LimitElectionWait(ctx context.Context, e Engine, timeout time.Duration) (context.Context, context.CancelFunc) {
	if e.Leads() {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() {
		if !e.Leads() {
			cancel(context.DeadlineExceeded)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
