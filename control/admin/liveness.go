package admin

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"ursula/core/base/backoff"
)

// probeInterval is the pause before each probe of a node that works on a long request.
const probeInterval = 5 * time.Second

var errHung = errors.New("the node has stopped answering")

// whileAlive returns the context for a request to a node. If the client probes, the context ends
// when the node hangs. A node that refuses the probe, as while it stops, may still answer.
func (c *Client) whileAlive(ctx context.Context, node *url.URL) (_ context.Context, done func()) {
	if !c.probes {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for backoff.Sleep(ctx, probeInterval) == nil {
			probe, stop := context.WithTimeout(ctx, attemptTimeout)
			_ = c.send(probe, http.MethodGet, node.JoinPath("healthz"), nil, nil)
			if probe.Err() != nil {
				cancel(errHung)
			}
			stop()
		}
	}()
	return ctx, func() { cancel(nil) }
}
