package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/lean"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/proxies"
	"ursula/core/httpapi/writev"
	"ursula/core/node"
	"ursula/core/replication/group"
)

// pollsAgain is how long the next request of a client that polls may take.
const pollsAgain = time.Second

// open starts everything behind the public listener.
func (s *Server) open(ctx context.Context) (err error) {
	s.connections = s.connectionLimit()
	s.hub = feed.NewHub(feed.Options{Watches: s.waiters(), Linger: pollsAgain, Watched: s.watched, Missed: s.missed})
	if s.telemetry, err = newTelemetry(s); err != nil {
		return err
	}
	policy, err := s.openAccess()
	if err != nil {
		return err
	}
	if err := s.openAdmin(); err != nil {
		return err
	}
	if err := s.openHealth(); err != nil {
		return err
	}
	if s.secure, err = s.openCertificate(ctx); err != nil {
		return err
	}
	if err := s.openStreams(ctx); err != nil {
		return err
	}
	policy.Follow(ctx, s.directory())
	s.handler = httpapi.New(s.protocolOptions())
	s.pacer = pace.New(pace.Default(), s.bodies())
	trusted, err := proxies.Parse(s.config.TrustedProxies)
	if err != nil {
		return err
	}
	s.openConsoles()
	s.plain = trusted.Handler(s.telemetry.Middleware(withConsole(&s.consoles.public, s.handler)))
	s.public = s.publicServer(s.plain)
	s.opened.Store(true)
	return nil
}

// openStreams opens what has the streams: nodes of a cluster, or this one.
func (s *Server) openStreams(ctx context.Context) error {
	if s.config.Edge() {
		if err := s.openEdge(ctx); err != nil {
			return err
		}
		s.scrubEdge()
		return nil
	}
	if err := s.fitVolume(); err != nil {
		return err
	}
	if err := s.openNode(ctx); err != nil {
		return err
	}
	return s.openSubscriptions()
}

// openNode opens the data directory, for itself or as a member of a cluster.
func (s *Server) openNode(ctx context.Context) (err error) {
	options := s.nodeOptions()
	if s.config.Cluster.Enabled() {
		if s.cluster, err = openCluster(ctx, s.env, &s.config, s.log, &s.starting, s.telemetry.Tracer()); err != nil {
			return err
		}
		s.cluster.fail, s.cluster.bill, s.cluster.volume, s.cluster.stores = s.fail, s.bill, s.volume, &s.stores
		s.cluster.nodeOptions(&options)
	}
	if s.node, err = node.Open(ctx, options); err != nil {
		return err
	}
	if err := errors.Join(s.openBackups(), s.openScrub()); err != nil {
		return err
	}
	if err := s.stores.run(s); err != nil {
		return err
	}
	if s.cluster != nil {
		s.cluster.attach(s.node)
		s.openClusterAdmin()
		return s.openTails(s.cluster.openBus(s.hub, s.tuneBus))
	}
	return nil
}

// awaitReady returns once every group has a leader that answers, the node knows its cluster's
// members and admin secret, and a new store of cold objects has answered, or failed to.
// A member that starts alone waits for a majority for as long as it takes.
func (s *Server) awaitReady(ctx context.Context) error {
	if err := s.awaitGroups(ctx); err != nil {
		return err
	}
	s.awaitNewStore(ctx)
	return nil
}

func (s *Server) awaitGroups(ctx context.Context) error {
	err := s.node.Ready(ctx)
	if s.cluster == nil {
		return err
	}
	for errors.Is(err, group.ErrNoLeader) && ctx.Err() == nil {
		err = s.node.Ready(ctx)
	}
	if err != nil {
		return err
	}
	s.starting.at("waiting for the records of the cluster's members and admin secret")
	return errors.Join(s.cluster.members.Await(ctx), s.cluster.secret.Await(ctx))
}

func (s *Server) listen() (*conns.Listener, error) {
	l, err := s.env.Listen(s.config.Listen)
	if err != nil {
		return nil, fmt.Errorf("listen for clients: %w", err)
	}
	s.clients.Store(s.limited(l, s.connections, s.secure))
	return s.clients.Load(), nil
}

func (s *Server) serve(h *http.Server, l net.Listener) {
	serve := h.Serve
	if h.TLSConfig != nil {
		serve = func(l net.Listener) error { return h.ServeTLS(l, "", "") }
	}
	go func() {
		if err := serve(l); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.fail(fmt.Errorf("serve %s: %w", l.Addr(), err))
		}
	}()
}

// openFront starts the fast front, unless it is turned off or there is TLS, and returns
// the listener for net/http.
func (s *Server) openFront(l *conns.Listener) net.Listener {
	if s.config.HTTPFront == config.HTTPStandard || s.secure != nil {
		return writev.Listener(l)
	}
	s.front = lean.New(l, lean.Options{Handler: s.plain, Pacer: s.pacer, Log: s.log})
	go func() {
		if err := s.front.Serve(); !errors.Is(err, http.ErrServerClosed) {
			s.fail(fmt.Errorf("serve %s: %w", l.Addr(), err))
		}
	}()
	return writev.Listener(s.front.Fallback())
}
