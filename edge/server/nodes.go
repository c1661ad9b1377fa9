package server

import (
	"context"
	"fmt"
	"log/slog"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/infra/rpc/transport"
)

// nodes implements view.Nodes over a transport.
type nodes struct {
	edge  string // id
	links *transport.Transport
}

// Find implements view.Nodes.
func (n nodes) Find(ctx context.Context, address string) (string, error) {
	who, err := n.links.Probe(ctx, address)
	return who.Node, err
}

// Hello implements view.Nodes.
func (n nodes) Hello(ctx context.Context, id string, known uint64) (membership.Hello, error) {
	return membership.Hello{Node: n.edge, Known: known}.Exchange(ctx, n.links, id, rpc.Hello)
}

// Reach implements view.Nodes.
func (n nodes) Reach(addresses map[string]string) { n.links.SetPeers(addresses) }

// SuccessorError says that the edge's cluster was restored or recovered as another one. The caller
// starts a new edge with this Origin.
type SuccessorError struct{ Origin membership.Origin }

// Error implements error.
func (e SuccessorError) Error() string {
	return fmt.Sprintf("the cluster has been replaced by that of store %s, epoch %d", e.Origin.Store, e.Origin.Epoch)
}

// scout implements view.Scout. It has its own transport, because the edge's refuses other clusters.
type scout struct {
	nodes
	roots objstore.Conditional // roots in the edge's object store; nil without one
}

// newScout gives the scout an id of its own. A node keeps one connection for each id, so a visit
// under the edge's id would abort the edge's calls.
func newScout(o Options, roots objstore.Conditional) (scout, error) {
	links, err := transport.New(transport.Options{
		Identity: func() transport.PeerIdentity { return transport.PeerIdentity{Node: o.ID + "-scout"} },
		Admit:    func(transport.PeerIdentity, transport.Class) error { return nil },
		Dial:     o.Dial,
		TLS:      o.TLS,
		Logger:   slog.New(slog.DiscardHandler),
	})
	return scout{nodes{o.ID, links}, roots}, err
}

// Visit implements view.Scout.
func (s scout) Visit(ctx context.Context, address, own string) (membership.Hello, error) {
	who, err := s.links.Probe(ctx, address)
	if err != nil || who.Cluster == own || who.Cluster == "" {
		return membership.Hello{}, err
	}
	s.Reach(map[string]string{who.Node: address})
	defer s.Reach(nil)
	return s.Hello(ctx, who.Node, 0)
}

// Reads implements view.Scout. An edge that reads from an object store needs that to be the
// cluster's.
func (s scout) Reads(ctx context.Context, o membership.Origin) bool {
	if s.roots == nil {
		return true
	}
	id, err := manifest.ReadIdentity(ctx, s.roots)
	return err == nil && id.Store == o.Store
}
