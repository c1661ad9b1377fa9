package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"ursula/cmd/ursula/config"
	"ursula/control/membership"
	"ursula/core/cold/manifest"
	"ursula/edge/view"
	"ursula/infra/rpc/transport"
)

// successorError ends the server of an edge whose cluster has been restored or recovered.
type successorError struct{ origin membership.Origin }

// Error implements error.
func (e successorError) Error() string {
	return fmt.Sprintf("the cluster has been replaced by that of store %s, epoch %d", e.origin.Store, e.origin.Epoch)
}

// RunIn is Run in the given environment. It changes nothing that is global to the process, so
// several servers can run side by side.
//
// It starts a new server in place of the old one whenever an edge finds a successor of its
// cluster. That drops everything that the edge knew of the old cluster: leaders, plans,
// tails and cached objects.
func RunIn(ctx context.Context, env Environment, c config.Config, log *slog.Logger, out io.Writer) error {
	var next successorError
	for {
		s := newServer(c, log)
		s.env, s.origin = env, next.origin
		if err := s.run(ctx, out); !errors.As(err, &next) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		log.Warn("following a restored cluster; clients are disconnected once", "store", next.origin.Store, "epoch", next.origin.Epoch)
		if clients := s.clients.Load(); clients != nil {
			c.Listen = clients.Addr().String() // the system may have picked the port
		}
	}
}

// watchForSuccessor ends the server when a restored or recovered cluster answers.
func (s *Server) watchForSuccessor() error {
	e := s.edge
	scout, err := newScout(e, s.env, s.config.Cluster.TLS)
	if err != nil {
		return fmt.Errorf("connect to the cluster: %w", err)
	}
	e.run(func(ctx context.Context) {
		defer scout.links.Close()
		if next, err := e.view.AwaitSuccessor(ctx, scout); err == nil {
			s.fail(successorError{next})
		}
	})
	return nil
}

// scout has links of its own, because those of the edge refuse other clusters.
type scout struct {
	edge  *edge
	links *transport.Transport
}

var _ view.Scout = scout{}

// newScout returns a scout with an id of its own. A node keeps one connection for each id, so a visit
// under the edge's id would end the edge's calls in progress.
func newScout(e *edge, env Environment, tls config.TLSFiles) (scout, error) {
	links, err := transport.New(transport.Options{
		Identity: func() transport.Identity { return transport.Identity{Node: e.id + "-scout"} },
		Admit:    func(transport.Identity, transport.Class) error { return nil },
		Dial:     env.Dial, TLS: tlsFiles(tls), Logger: slog.New(slog.DiscardHandler),
	})
	return scout{e, links}, err
}

// Visit implements view.Scout.
func (s scout) Visit(ctx context.Context, address, own string) (membership.Hello, error) {
	who, err := s.links.Probe(ctx, address)
	if err != nil || who.Cluster == own || who.Cluster == "" {
		return membership.Hello{}, err
	}
	s.links.SetPeers(map[string]string{who.Node: address})
	defer s.links.SetPeers(nil)
	return askHello(ctx, s.links, who.Node, membership.Hello{Node: s.edge.id})
}

// Reads implements view.Scout. An edge that reads from an object store needs that to be the cluster's.
func (s scout) Reads(ctx context.Context, o membership.Origin) bool {
	if s.edge.archive.Roots == nil {
		return true
	}
	id, err := manifest.ReadIdentity(ctx, s.edge.archive.Roots)
	return err == nil && id.Store == o.Store
}
