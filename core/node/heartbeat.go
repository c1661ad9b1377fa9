package node

import (
	"context"
	"sync"
	"time"

	"ursula/core/base/ask"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

const (
	// confirmTimeout is how long a heartbeat waits for the leaders of all groups.
	confirmTimeout = 2 * time.Second
	// heartbeatTimeout is how long a heartbeat may be on its way to the bucket.
	heartbeatTimeout = 5 * time.Second
)

// beat writes the store's heartbeat while this node leads group 0, until ctx is done: at once when it has claimed that root, because
// that may be over before the next one is due, and then regularly.
func (n *Node) beat(ctx context.Context, id manifest.Identity) {
	w := manifest.NewHeartbeatWriter(n.roots, id)
	next := time.NewTicker(n.options.HeartbeatEvery)
	defer next.Stop()
	for failed := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-n.elected:
		case <-next.C:
		}
		if term := n.term(0); term != 0 {
			err := n.guard.heartbeat(ctx, id, term, func() error { return n.writeHeartbeat(ctx, w, term) })
			if err != nil && !failed && ctx.Err() == nil {
				n.options.Logger.Warn("heartbeat of the manifest was not written; readers without nodes may refuse", "err", err)
			}
			failed = err != nil
		}
	}
}

func (n *Node) writeHeartbeat(ctx context.Context, w *manifest.HeartbeatWriter, term uint64) error {
	asked := time.Now()
	groups := n.confirmAll(ctx)
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	return w.Write(ctx, term, groups, asked)
}

// confirmAll returns the status of all groups, as their leaders confirm it now. Without an answer it is
// zero, or missing: leaders may know of groups that this node has not heard of.
func (n *Node) confirmAll(ctx context.Context) (all []manifest.GroupStatus) {
	var mu sync.Mutex
	take := func(answer map[uint32]manifest.GroupStatus) {
		mu.Lock()
		defer mu.Unlock()
		for id, status := range answer {
			if id >= stream.MaxGroups {
				continue
			}
			all = append(all, make([]manifest.GroupStatus, max(0, int(id)+1-len(all)))...)
			all[id] = status
		}
	}
	var asked sync.WaitGroup
	if c := n.options.Cluster; c != nil {
		asked.Go(func() {
			for _, answer := range ask.All(ctx, confirmTimeout, c.Peers(), c.Statuses) {
				take(answer)
			}
		})
	}
	take(n.Statuses(ctx))
	asked.Wait()
	return all
}

// Statuses returns, for the manifest's heartbeat, the status of the groups that this node leads. It
// confirms that it does.
func (n *Node) Statuses(ctx context.Context) map[uint32]manifest.GroupStatus {
	var led []*nodeGroup
	for _, g := range n.replicas() {
		if g.leads.Load() {
			led = append(led, g)
		}
	}
	found := make([]manifest.GroupStatus, len(led))
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for i, g := range led { // together, so that they share messages
		asked.Go(func() { found[i] = g.status(ctx) })
	}
	asked.Wait()
	statuses := make(map[uint32]manifest.GroupStatus, len(led))
	for i, g := range led {
		if found[i].Term != 0 {
			statuses[g.id] = found[i]
		}
	}
	return statuses
}

// status returns what this node, as the group's leader, can confirm. Everything that was acknowledged before
// the call is in the replica after Confirm.
func (g *nodeGroup) status(ctx context.Context) (s manifest.GroupStatus) {
	term := g.engine.Term()
	if err := (coldGroup{g}).Confirm(ctx); err != nil {
		return s
	}
	g.engine.Replica().View(func(m *stream.Machine) { s = g.ended.status(m, term, g.now()) })
	if s.Term != 0 {
		if l, _ := g.lineage(); l.Head().Term == term { // or the index is a later leader's
			s.Confirmed = l.Head().Last
		}
	} else if g.ended.overflown() {
		g.urgent.Store(true)
		g.node.flusher.Kick()
	}
	return s
}

// endedMost bounds what a group's ended streams take of a heartbeat, in bytes.
func (n *Node) endedMost() int { return manifest.MaxHeartbeat / 2 / n.slots.Load().Groups() }
