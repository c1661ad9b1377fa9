package transport

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/nodetls"
	"ursula/infra/rpc/transport/wire"
)

// judge decides about the hello of a node that dialed.
func (t *Transport) judge(self Identity, h wire.Hello, version byte) error {
	if version == 0 {
		return fmt.Errorf("node %s speaks versions %d..%d, node %s wants %d..%d",
			h.From.Node, h.Lowest, h.Highest, self.Node, wire.Lowest, wire.Highest)
	}
	if c := Class(h.Class); c != ClassLog && c != ClassCall && c != ClassBulk {
		return fmt.Errorf("no connections of class %d", h.Class)
	}
	return t.admit(self, h.From, Class(h.Class))
}

// admit refuses nodes of other clusters. Admit may let in a node that has no cluster yet.
func (t *Transport) admit(self, peer Identity, class Class) error {
	if self.Cluster != "" && peer.Cluster != "" && self.Cluster != peer.Cluster {
		return fmt.Errorf("node %s is of cluster %q, node %s of %q", self.Node, self.Cluster, peer.Node, peer.Cluster)
	}
	if peer.Node == "" || peer.Node == self.Node {
		return fmt.Errorf("node id %q is not a peer's", peer.Node)
	}
	if IsEdge(peer.Node) {
		return t.options.Edges.admit(class)
	}
	return t.options.Admit(peer, class)
}

// recheckAll ends the connections with nodes that Admit no longer admits. A handshake says
// who the peer was at its time. Since then its place may have been given to another data
// directory at the same address.
func (t *Transport) recheckAll() {
	for _, p := range t.allPeers() {
		recheckLink(t, p.log)
		recheckLink(t, p.call)
		recheckLink(t, p.bulk)
	}
	for _, c := range t.inbound.all() {
		t.recheck(c)
	}
}

func recheckLink[C carrier](t *Transport, l *link[C]) {
	if c, up, _, _ := l.look(); up {
		t.recheck(c)
	}
}

// recheck asks Admit again about a connection, once recheckAll can see that. So a change of
// the members during the handshake is noticed here or there.
func (t *Transport) recheck(c carrier) {
	peer, class := c.admitted()
	if err := t.admit(t.options.Identity(), peer, class); err != nil {
		c.fail(refused(err.Error()))
	}
}

// Probe dials address, and returns which node answers. It is for a node that knows where a
// cluster is, and not yet its members.
func (t *Transport) Probe(ctx context.Context, address string) (Identity, error) {
	o, err := t.open(ctx, address, "", ClassCall, new(traffic))
	if err != nil {
		return Identity{}, unreachable(err)
	}
	_ = o.conn.Close()
	return o.peer, nil
}

// An edge is a process that calls nodes and is not one itself: nodes do not dial it, and it may
// ask them only for what EdgeRights list.

// edgePrefix begins the ids of edges. Ids of nodes have no colon.
const edgePrefix = "edge:"

// EdgeID returns the id of an edge with this name.
func EdgeID(name string) string { return edgePrefix + name }

// IsEdge reports whether an id is an edge's.
func IsEdge(id string) bool { return strings.HasPrefix(id, edgePrefix) }

// EdgeRights are the calls that a node answers to edges, and the services to which they may open
// streams.
type EdgeRights struct {
	Methods  []rpc.Method
	Services []rpc.Service
}

func (r *EdgeRights) call(m rpc.Method) bool { return slices.Contains(r.Methods, m) }

// admit refuses connections on which edges have nothing to say.
func (r *EdgeRights) admit(class Class) error {
	if class == ClassCall && len(r.Methods) > 0 || class == ClassBulk && len(r.Services) > 0 {
		return nil
	}
	return fmt.Errorf("edges must not open connections of class %s to this node", class)
}

// matchRole refuses an edge with the certificate of a node, and a node with that of an edge.
func matchRole(id string, certified bool) error {
	switch {
	case IsEdge(id) && !certified:
		return fmt.Errorf("the certificate of %s is not an edge's: its subject needs the organizational unit %s", id, nodetls.EdgeUnit)
	case certified && !IsEdge(id):
		return fmt.Errorf("the certificate of node %s is an edge's: its subject has the organizational unit %s", id, nodetls.EdgeUnit)
	}
	return nil
}
