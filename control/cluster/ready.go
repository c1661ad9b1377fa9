package cluster

import (
	"cmp"
	"errors"
	"fmt"

	"ursula/control/membership"
	"ursula/infra/rpc/transport"
)

// Unready says why a started member cannot serve clients, or returns "".
func (m *Member) Unready() string {
	return cmp.Or(refusedBy(m.Members.List(), m.Links.Peers()), m.Reconciler().Unserved())
}

// refusedBy returns a reason if more members refuse this node than accept it, or else "". The node was then removed,
// or its disk or its whole cluster was replaced. Unlike silence, that does not end with an election, so there is nothing to wait for.
//
// Members that join or leave do not count, because the node may serve without them. Only the connections for calls count,
// because a node with an empty directory refuses all others.
func refusedBy(members membership.List, peers []transport.PeerStatus) (why string) {
	lead := 0
	for _, p := range peers {
		if m, _ := members.Find(p.ID); m.State != membership.Active && m.State != membership.Draining {
			continue
		}
		for _, l := range p.Links {
			switch {
			case l.Class != transport.ClassCall:
			case l.Connected:
				lead--
			case errors.Is(l.LastError, transport.ErrRefused):
				lead++
				why = fmt.Sprintf("the other members refuse this node: node %s: %v", p.ID, l.LastError)
			}
		}
	}
	if lead <= 0 {
		return ""
	}
	return why
}
