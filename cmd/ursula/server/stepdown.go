package server

import (
	"context"
	"errors"
	"time"

	"ursula/control/placement/reconciler"
)

// stepDownTimeout bounds that. It takes a fraction of a second, or does not
// happen: the others are being stopped as well.
const stepDownTimeout = 3 * time.Second

// stepDown gives this node's leaderships away before it ends.
func (c *cluster) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	if err := c.reconciler.Load().StepDown(ctx); err != nil && !errors.Is(err, reconciler.ErrNoCandidate) {
		c.log.Warn("cluster: leaderships are left to an election", "error", err)
	}
}
