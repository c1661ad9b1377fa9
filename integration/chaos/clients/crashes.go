package clients

import (
	"context"

	"ursula/integration/lib/linear"
)

// Crashed records that all servers have crashed and restarted since Run returned, and reads every
// stream. An unanswered request died with its server, so it cannot take effect after these reads
// unless its client repeats it.
func (c *Workload) Crashed(ctx context.Context) error {
	c.world.notes.crashed()
	for _, w := range c.workers {
		if o, ok := w.(*ownerWorker); ok {
			o.owner.crashed()
		}
	}
	_, err := c.askNodes(ctx, 1, c.world.streams())
	return err
}

// Check returns the problems of the history. No request may be in progress.
func (c *Workload) Check() error { return problems(c.History()) }

// crashed sets the deadline of the unanswered operations. Forks get none: a server completes them
// in the background.
func (n *historyLog) crashed() {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.now()
	for i := range n.ops {
		if o := &n.ops[i]; o.Outcome == linear.Unknown && o.Deadline == 0 && o.Source == "" {
			o.Deadline = now
		}
	}
}
