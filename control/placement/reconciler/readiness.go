package reconciler

import (
	"context"
	"time"

	"ursula/control/placement"
	"ursula/core/base/backoff"
)

// AwaitVoting blocks until this node counts towards the quorums of its groups (see
// placement.Startup). Meanwhile, it reports progress by passing the callback a description of what
// it is waiting for. The reconciler must be running.
func (k *Reconciler) AwaitVoting(ctx context.Context, newDisk bool, step func(string)) error {
	startup := placement.Startup{Member: k.Self, NewDisk: newDisk}
	// Trigger extra rounds at first, so that a node that catches up quickly need not wait for the
	// next regular round. The pause between extra rounds doubles each time. They stop once it
	// reaches k.Interval, the time between regular rounds.
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, k.Interval) {
		finished := k.nextRound()
		why := startup.Pending(k.lastView(), k.Members.List().Replicas())
		if why == "" {
			return nil
		}
		step(why)
		if pause < k.Interval {
			if err := backoff.Sleep(ctx, pause); err != nil {
				return err
			}
			k.Wake()
		}
		select {
		case <-finished:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// RolloutBlocked returns the reason why a Kubernetes rolling update must pause at this node, or ""
// if it may continue. It asks the members who has caught up now (see
// placement.View.RolloutBlocked).
func (k *Reconciler) RolloutBlocked() string {
	view, _ := k.current(context.Background())
	return view.RolloutBlocked(k.Self)
}

func (k *Reconciler) lastView() placement.View {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.view
}
