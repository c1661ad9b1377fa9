package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/control/membership"
	"ursula/infra/rpc/transport"
)

// Unready says why a started member cannot serve clients, or returns "".
func (m *Member) Unready() string {
	return cmp.Or(refusedBy(m.Members.List(), m.Links.Peers()), m.Reconciler().Unserved())
}

// refusalGrace is how long requests still wait at a refused node. The others may be about to learn
// that it has joined.
const refusalGrace = 500 * time.Millisecond

// excluded implements node.Cluster.Excluded. It is cheap, because every request that waits for a
// leader polls it.
func (m *Member) excluded() bool {
	since := m.refusedAt.Load()
	return since != nil && time.Since(*since) >= refusalGrace
}

// watchRefusals keeps refusedAt up to date until ctx ends.
func (m *Member) watchRefusals(ctx context.Context) {
	for {
		changed := m.Links.Changed()
		if refusedBy(m.Members.List(), m.Links.Peers()) == "" {
			m.refusedAt.Store(nil)
		} else {
			m.refusedAt.CompareAndSwap(nil, new(time.Now()))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// refusedBy returns a reason if more members refuse this node than accept it, or else "". The node
// was then removed, or its disk or its whole cluster was replaced. Unlike silence, that does not
// end with an election, so there is nothing to wait for.
//
// Members that join or leave do not count, because the node may serve without them. Only the
// connections for calls count, because a node with an empty directory refuses all others.
func refusedBy(members membership.List, peers []transport.PeerStatus) (why string) {
	margin := 0
	for _, p := range peers {
		if m, _ := members.Find(p.ID); m.State != membership.Active && m.State != membership.Draining {
			continue
		}
		for _, l := range p.Links {
			switch {
			case l.Class != transport.ClassCall:
			case l.Connected:
				margin--
			case errors.Is(l.LastError, transport.ErrRefused):
				margin++
				why = fmt.Sprintf("the other members refuse this node: node %s: %v", p.ID, l.LastError)
			}
		}
	}
	if margin <= 0 {
		return ""
	}
	return why
}
