package node

import (
	"context"
	"errors"
	"time"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// groupOf is the group that has a stream, as far as this node knows. It may have given the stream's
// slot to another one: see find.
func (n *Node) groupOf(name stream.Name) uint32 { return n.slots.Load().Group(name) }

// homeOf is the same for the metadata entries of a home.
func (n *Node) homeOf(home string) uint32 { return n.slots.Load().Home(home) }

// groupNow is groupOf, as the replicas here know it.
func (n *Node) groupNow(name stream.Name) uint32 {
	return n.moved(n.groupOf(name), func(m *stream.Machine) error { return m.CheckName(name) })
}

// homeNow is homeOf, as the replicas here know it.
func (n *Node) homeNow(home string) uint32 {
	return n.moved(n.homeOf(home), func(m *stream.Machine) error { return m.CheckHome(home) })
}

// moved returns the group that a slot went to, as far as the replicas here know.
func (n *Node) moved(id uint32, check func(*stream.Machine) error) uint32 {
	for {
		var moved *stream.MovedError
		if g := n.replica(id); g != nil {
			g.engine.Replica().View(func(m *stream.Machine) { _ = errors.As(check(m), &moved) })
		}
		if moved == nil || n.options.Cluster == nil && n.replica(moved.Group) == nil { // it opens in a moment, and nobody else has it
			return id
		}
		id = moved.Group
	}
}

// elsewhere is the way to the other nodes that have a group.
func (n *Node) elsewhere(id uint32) *nodeGroup {
	if ways := *n.groups.elsewhere.Load(); int(id) < len(ways) {
		return ways[id]
	}
	s := n.groups
	s.mu.Lock()
	defer s.mu.Unlock()
	ways := *s.elsewhere.Load()
	ways = append(ways[:len(ways):len(ways)], make([]*nodeGroup, max(0, int(id)+1-len(ways)))...)
	for i, g := range ways {
		if g == nil {
			ways[i] = n.newWay(uint32(i))
		}
	}
	s.elsewhere.Store(&ways)
	return ways[id]
}

func (n *Node) newWay(id uint32) *nodeGroup {
	g := n.newGroup(id)
	g.remote = forward.NewRemote(id, n.others, n.plans)
	g.remote.Trace(n.options.Tracer)
	g.remote.Leave(func() bool { return n.at(id) != g })
	return g
}

// find asks a group, and those that its answers lead to: the slot that this is about has moved, and this node's map
// is old.
func find[T any](ctx context.Context, n *Node, id uint32, ask func(*nodeGroup) (T, error)) (T, error) {
	for {
		answer, err := through(n, id, ask)
		var moved *stream.MovedError
		if !errors.As(err, &moved) {
			return answer, err
		}
		if id, err = n.follow(ctx, id, moved.Group); err != nil {
			return answer, err
		}
	}
}

// follow notes that a group has given slots to another one, and returns that one's number. Where this node had a replica
// of the old group, it will have one of the new group in a moment. Once the split is noted, the new group may be elsewhere.
func (n *Node) follow(ctx context.Context, from, to uint32) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for n.replica(from) != nil && !n.slots.hasNoted(from, to) {
		opened := n.groups.here.Load().opened
		if n.replica(to) != nil {
			break
		}
		select {
		case <-opened:
		case <-time.After(tryElsewhere):
			if n.options.Cluster != nil {
				n.noteMoved(from, to)
				return to, nil
			}
		case <-ctx.Done():
			return to, unavailable(group.ErrNoLeader)
		}
	}
	n.noteMoved(from, to)
	return to, nil
}

// noteMoved has later requests go to the new group at once.
func (n *Node) noteMoved(from, to uint32) {
	if m := n.slots.Load(); int(from) < m.Groups() && m.At(from).Into == to {
		n.slots.CompareAndSwap(m, m.Split(from))
	}
}

// tryElsewhere is how long a request waits for a replica here that other nodes may have.
const tryElsewhere = 50 * time.Millisecond
