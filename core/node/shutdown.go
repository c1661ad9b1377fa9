package node

import (
	"context"
	"time"
)

// childElection is how long a stop waits for the first leaders of groups that were just split off.
const childElection = 2 * time.Second

// Shutdown is Close with a final checkpoint of each group that this node was the last to lead,
// also if the group has lost its quorum. A group that has a later leader is left to that one. It
// gives up the checkpoints when ctx ends. Their failure is only logged, since the data directory
// has everything.
func (n *Node) Shutdown(ctx context.Context) (err error) {
	n.closing.Do(func() {
		n.stopWorkers()
		n.electChildren(ctx)
		err = n.close(func() { n.finalCheckpoints(ctx) })
	})
	return err
}

// electChildren lets the children of splits in progress get their first leader. Only a leader
// writes a group's root, and the parent's checkpoint waits for that.
func (n *Node) electChildren(ctx context.Context) {
	if n.guard == nil || n.guard.Stopped() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, childElection)
	defer n.workers.Wait()
	defer cancel()
	for _, g := range n.replicas() {
		half := g.engine.Replica().Half()
		if half == nil || !g.leads.Load() || n.openHalf(ctx, g, half) != nil {
			continue
		}
		if child := n.replica(half.Group); child != nil && child.lastTerm.Load() == 0 {
			_ = child.engine.Confirm(ctx) // otherwise the parent's final checkpoint fails, and says so
		}
	}
}

func (n *Node) finalCheckpoints(ctx context.Context) {
	if n.guard == nil || n.guard.Stopped() {
		return
	}
	terms := make(map[uint32]uint64)
	for _, g := range n.replicas() {
		term := g.lastTerm.Load()
		if l, err := g.lineage(); err == nil && term != 0 && l.Head().Term <= term {
			g.objects.led(term)
			terms[g.id] = term
		}
	}
	if err := n.flusher.Finish(ctx, terms); err != nil {
		n.options.Logger.Error("the object store lacks the latest changes; keep this data directory", "err", err)
	} else if len(terms) > 0 {
		n.options.Logger.Info("final checkpoint written", "groups", len(terms))
	}
}
