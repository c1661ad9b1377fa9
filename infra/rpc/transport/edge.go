package transport

import (
	"fmt"
	"slices"
	"strings"

	"ursula/core/base/rpc"

	"ursula/infra/rpc/transport/nodetls"
)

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
