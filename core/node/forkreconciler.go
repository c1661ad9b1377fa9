package node

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/store"
	"ursula/core/stream"
)

// forkReconciler completes forks that span two groups and were interrupted, and releases
// the references of deleted forks. The replicated state says what is to be done, so the
// work goes on after a restart or on another node.
type forkReconciler struct {
	node  *Node
	dirty *dirty.Set[*nodeGroup]
}

// completeAgain is how long after a failure the same group is tried again.
const completeAgain = time.Second

func newForkReconciler(n *Node) *forkReconciler {
	return &forkReconciler{node: n, dirty: dirty.NewSet[*nodeGroup]()}
}

// wake says that a group may have an incomplete fork or release. It never waits.
func (s *forkReconciler) wake(g *nodeGroup) { s.dirty.Mark(g) }

// applied checks, where a group is led, whether an entry left an incomplete fork or
// release. References are released at once. A pending fork is completed by the request
// that made it, which may have failed: it is checked a little later.
func (s *forkReconciler) applied(g *nodeGroup) {
	if !g.leads.Load() || !g.isOpen() {
		return
	}
	var unsettled, owes bool
	g.engine.Replica().View(func(m *stream.Machine) { unsettled, owes = m.Unsettled(), m.Owes() })
	switch {
	case owes:
		s.wake(g)
	case unsettled:
		s.wakeLater(g)
	}
}

// wakeLater is wake after a pause, so that a failure that persists is not retried in a busy loop.
func (s *forkReconciler) wakeLater(g *nodeGroup) {
	if !g.rechecks.Swap(true) {
		time.AfterFunc(completeAgain, func() {
			g.rechecks.Store(false)
			s.wake(g)
		})
	}
}

// run begins with all groups: a crash may have left work in any of them.
func (s *forkReconciler) run(ctx context.Context) {
	for _, g := range s.node.replicas() {
		s.wake(g)
	}
	for {
		var again <-chan time.Time
		for g := range s.dirty.Take() {
			if err := s.complete(ctx, g); err != nil && ctx.Err() == nil {
				s.node.options.Logger.Warn("cannot complete forks yet", "group", g.id, "error", err)
				s.dirty.Add(g)
				again = time.After(completeAgain)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-s.dirty.Kicked():
		case <-again:
		}
	}
}

func (s *forkReconciler) complete(ctx context.Context, g *nodeGroup) error {
	if !g.isOpen() || !g.engine.Leads() {
		return nil // the leader is woken when it begins to lead, and once it is open
	}
	var pending map[stream.Name]*stream.Fork
	var releases map[uint64]*stream.Fork
	g.engine.Replica().View(func(m *stream.Machine) {
		if m.Unsettled() {
			pending, releases = m.PendingForks(), m.Releases()
		}
	})
	for id, f := range releases {
		if err := s.giveBack(ctx, g, id, f); err != nil {
			return err
		}
	}
	return s.drivePending(ctx, g, pending)
}

// drivePending drives a group's pending forks. Only one of them gets a turn to copy, so that long
// copies do not delay other work; an unfinished drive wakes the group again.
func (s *forkReconciler) drivePending(ctx context.Context, g *nodeGroup, pending map[stream.Name]*stream.Fork) (failure error) {
	copying := false
	for name, f := range pending {
		if copying && f.Foreign(name) {
			continue
		}
		switch _, err := s.node.driveFork(ctx, name, f); {
		case errors.Is(err, stream.ErrPending):
			copying = true
		case errors.Is(err, store.ErrUnavailable) && f.Foreign(name): // other forks need no object store
			copying, failure = true, err
		case errors.Is(err, store.ErrUnavailable):
			return err
		case err != nil:
			s.node.options.Logger.Info("interrupted fork was taken back", "stream", name, "error", err)
		}
	}
	return failure
}

// giveBack releases a reference and then forgets that it had to. The source may
// be gone with its last reference, and be a fork itself.
func (s *forkReconciler) giveBack(ctx context.Context, g *nodeGroup, id uint64, f *stream.Fork) error {
	if err := s.node.release(ctx, f); err != nil {
		return err
	}
	return g.carryOut(ctx, &stream.Command{Op: stream.OpSettle, Outbox: id})
}
