package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// groupSet is how this node has each group at the moment. Reading it takes no lock.
type groupSet struct {
	turns []sync.Mutex // by number: held while a replica opens or is dropped

	elsewhere atomic.Pointer[[]*nodeGroup] // by number: the ways to other nodes, to which splits add; none without a cluster

	mu   sync.Mutex // held while here changes
	here atomic.Pointer[replicaSet]
}

// replicaSet is the replicas that are open. It never changes.
type replicaSet struct {
	byNumber []*nodeGroup  // nil where there is none, and no longer than needed
	all      []*nodeGroup  // in the order of their numbers
	opened   chan struct{} // closed when another set takes the place of this one
}

func newGroupSet() *groupSet {
	s := &groupSet{turns: make([]sync.Mutex, stream.MaxGroups)}
	s.elsewhere.Store(new([]*nodeGroup))
	s.here.Store(&replicaSet{opened: make(chan struct{})})
	return s
}

// change replaces the set by one that set has changed, which has room for so many groups meanwhile.
func (s *groupSet) change(groups int, set func(byNumber []*nodeGroup)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.here.Load()
	next := &replicaSet{byNumber: make([]*nodeGroup, max(groups, len(before.byNumber))), opened: make(chan struct{})}
	copy(next.byNumber, before.byNumber)
	set(next.byNumber)
	for len(next.byNumber) > 0 && next.byNumber[len(next.byNumber)-1] == nil {
		next.byNumber = next.byNumber[:len(next.byNumber)-1]
	}
	for _, g := range next.byNumber {
		if g != nil {
			next.all = append(next.all, g)
		}
	}
	s.here.Store(next)
	close(before.opened)
}

// set puts a replica into the set, or takes the one that is there out if g is nil.
func (s *groupSet) set(id uint32, g *nodeGroup) {
	s.change(int(id)+1, func(byNumber []*nodeGroup) { byNumber[id] = g })
}

// replicas are the replicas that are open here, in the order of their numbers: none until all
// that the node has at its start are. The slice must not be changed.
func (n *Node) replicas() []*nodeGroup { return n.groups.here.Load().all }

// replica is this node's replica of a group, nil if it has none.
func (n *Node) replica(id uint32) *nodeGroup {
	if here := n.groups.here.Load().byNumber; int(id) < len(here) {
		return here[id]
	}
	return nil
}

// isOpen reports whether this is one of the node's replicas.
func (g *nodeGroup) isOpen() bool { return g.node.replica(g.id) == g }

// at is what requests for a group go through at the moment.
func (n *Node) at(id uint32) *nodeGroup {
	if g := n.replica(id); g != nil && g.serves() {
		return g
	}
	return n.elsewhere(id)
}

// serves reports whether requests for the group go through this replica: while it votes, as far as it knows. Before that
// it has not caught up, and afterwards it gets no more entries.
func (g *nodeGroup) serves() bool {
	return g.node.options.Cluster == nil || g.leads.Load() || !g.leaving.Load() && g.local.Votes()
}

// through asks what requests for a group go through, and again if these go another way by then: a replica here begins to
// serve, or has ceased to.
func through[T any](n *Node, id uint32, ask func(*nodeGroup) (T, error)) (T, error) {
	for {
		g := n.at(id)
		answer, err := ask(g)
		if !errors.Is(err, group.ErrShutdown) || n.at(id) == g {
			return answer, err
		}
	}
}

// groupsAtOnce bounds the groups that a request for all of them asks at the same time.
const groupsAtOnce = 64

// forAll calls do for all groups, many at a time, until one call fails.
func (n *Node) forAll(ctx context.Context, do func(ctx context.Context, id uint32) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(groupsAtOnce)
	for id := range uint32(n.id.Groups) {
		all.Go(func() error { return do(ctx, id) })
	}
	return all.Wait()
}

// forAllNow is forAll, and calls do for the groups that came of splits, too. If a group splits meanwhile, it calls do for the new
// group, or the split comes after do.
func (n *Node) forAllNow(ctx context.Context, do func(ctx context.Context, id uint32) error) error {
	return n.forAll(ctx, func(ctx context.Context, id uint32) error { return n.withSplits(ctx, id, do) })
}

func (n *Node) withSplits(ctx context.Context, id uint32, do func(ctx context.Context, id uint32) error) error {
	if err := do(ctx, id); err != nil {
		return err
	}
	listed, err := n.listStreams(ctx, id, noStream, noStream)
	if err != nil {
		return err
	}
	return n.forGiven(ctx, id, listed.Given, func(ctx context.Context, to uint32) error { return n.withSplits(ctx, to, do) })
}

// forGiven calls do for the groups that a group has given slots to, one after the other.
func (n *Node) forGiven(ctx context.Context, from uint32, given []uint32, do func(ctx context.Context, id uint32) error) error {
	for _, to := range given {
		if _, err := n.follow(ctx, from, to); err != nil {
			return err
		}
		if err := do(ctx, to); err != nil {
			return err
		}
	}
	return nil
}

// noStream begins no stream's name.
const noStream = "\xff"

// group is what requests for a stream go through at the moment.
func (n *Node) group(name stream.Name) *nodeGroup { return n.at(n.groupOf(name)) }
