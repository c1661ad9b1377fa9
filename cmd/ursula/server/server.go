// Package server assembles a node or an edge from its configuration, and runs it.
//
// It translates settings into the options of the parts, connects the parts, and decides the order
// in which they start and stop. Their behaviour is in core, control and edge.
//
// Server has the parts that every server needs, and a role adds the rest: standalone, member or
// edge. The first two share storage. Server.run has the order of the start, and the stopStage
// constants have the order of the stop.
//
// A server opens its admin port, its storage, subscriptions and its public port, and then becomes
// ready. When it stops, readiness fails for the drain delay, new connections are refused, live
// reads are closed cleanly, other requests finish, subscriptions stop, and storage closes after a
// final checkpoint. A server that fails does not drain: readiness fails, and all connections and
// live reads end, before storage closes. Whenever readiness fails, the server disconnects its
// clients.
package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/accesspolicy"
	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/observe"
	"ursula/control/health"
	"ursula/control/history"
	"ursula/control/membership"
	"ursula/control/stores"
	"ursula/core/awareness"
	"ursula/core/base/invariants"
	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/ports"
	"ursula/core/node"
	"ursula/core/node/buckets"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
	"ursula/core/subscription"
	edgeserver "ursula/edge/server"
	"ursula/infra/credentials/jwt"
	"ursula/infra/otel"
	"ursula/infra/otel/tracing"
	"ursula/infra/rpc/transport"
)

// Server holds the parts that all roles share.
type Server struct {
	role       role
	env        Environment
	config     config.Config
	log        *slog.Logger
	violations *invariants.Violations
	// origin identifies the restored cluster that an edge follows; zero at first.
	origin membership.Origin
	// heartbeat is the time between heartbeats in the object store; 0, the default, except in
	// tests.
	heartbeat time.Duration

	access       access.Policy // access policy of both ports
	issuer       *jwt.Issuer   // nil without one
	policy       *accesspolicy.Policy
	clientTLS    *tls.Config // TLS for client connections; nil: plain TCP
	certificates []certificateSource

	budgets     config.Budgets
	short       func() bool // reports whether the process is about to run out of memory
	connections int         // limit on concurrent client connections

	disk      *vfs.Watched // env.FS
	feed      *feed.Feed
	awareness *awareness.Hub
	telemetry *otel.Telemetry
	history   history.Recorder
	stores    *stores.Manager
	node      *node.Node
	monitor   *health.Monitor

	handler  *httpapi.Handler
	public   *ports.Public
	admin    *http.Server
	consoles struct{ admin, public ports.Late }
	opened   atomic.Bool // everything above is in place

	address string // address of the public port, once it listens
	state   ports.State
	quit    func()                   // begins a graceful shutdown
	failed  chan error               // fatal errors
	drained bool                     // the server was asked to stop, and did not fail
	stops   [stopStages]func() error // a part sets its entry once it has started
}

// A role is what differs between a standalone node, a member and an edge. Server calls its
// lifecycle methods in the order below.
type role interface {
	routeAdmin(*http.ServeMux) // adds the routes below /v1/ to the admin port
	// start(context.Context) opens Server.stores, node and monitor, and starts the role's own
	// parts.
	start(context.Context) error
	keyDirectory() jwt.Directory       // where the issuer's keys are cached, or nil
	buildAPI() api                     // creates the role's request handlers
	awaitListen(context.Context) error // returns when the public port may listen
	awaitReady(context.Context) error  // returns when /readyz may succeed
	greet(io.Writer)                   // prints what runs here, for a person at a shell
	beginDrain(context.Context)        // runs while the public port still listens
	roleState
}

// roleState is what the shared parts ask a role, concurrently, once Server.opened is set.
type roleState interface {
	unserved() string                  // see ports.State
	rolloutBlocked() string            // see ports.State
	keepsReaders(context.Context) bool // see httpapi.Readiness
	currentSecret() string             // the admin secret, or ""
	subscriptionStats() subscription.Stats
	clusterStats() (otel.Cluster, bool)
	// mayBeStale reports whether the server may have missed that a bucket was made private. It can
	// read streams without a quorum of group 0: from its replicas, from the leaders of other
	// groups, or from the object store.
	mayBeStale(*buckets.Policy) bool
}

// Run runs a server until ctx is canceled, and then drains it. It prints a banner to out once it is
// ready. It returns the error that prevented the start or stopped the server.
func Run(ctx context.Context, c config.Config, log *slog.Logger, out io.Writer) error {
	return RunWithSockets(ctx, nil, c, log, nil, nil, out)
}

// RunIn is Run in the given environment. It changes nothing that is global to the process, so
// several servers can run side by side.
//
// When an edge finds that its cluster was restored, RunIn replaces the server with a new one. That
// drops everything that the edge knew of the old cluster: leaders, plans, tails and cached objects.
func RunIn(ctx context.Context, env Environment, c config.Config, log *slog.Logger, out io.Writer) error {
	var next edgeserver.SuccessorError
	for {
		s := newServer(c, log)
		s.env, s.origin = env, next.Origin
		if err := s.run(ctx, out); !errors.As(err, &next) {
			return s.explainMemory(err)
		}
		if ctx.Err() != nil {
			return nil
		}
		log.Warn("following a restored cluster; clients are disconnected once", "store", next.Origin.Store, "epoch", next.Origin.Epoch)
		c.Listen = cmp.Or(s.address, c.Listen) // the system may have picked the port
	}
}

func newServer(c config.Config, log *slog.Logger) *Server {
	if c.Traces.Enabled() {
		log = slog.New(tracing.Logs(log.Handler()))
	}
	s := &Server{
		env:        System(),
		config:     c,
		budgets:    config.BudgetsFor(0),
		short:      func() bool { return false },
		log:        log,
		access:     access.AllowAll{},
		failed:     make(chan error, 8),
		violations: invariants.NewViolations(log),
	}
	switch {
	case c.Edge():
		s.config.Cluster.NodeID = transport.EdgeID(rand.Text()) // an edge has no configured ID
		s.role = &edge{Server: s}
	case c.Cluster.Enabled():
		s.role = &member{storage: newStorage(s), id: c.Cluster.NodeID}
	default:
		s.role = &standalone{newStorage(s)}
	}
	s.state = ports.State{Log: log, Unserved: s.role.unserved, Degraded: s.degraded, RolloutBlocked: s.role.rolloutBlocked}
	return s
}

func (s *Server) run(ctx context.Context, out io.Writer) (err error) {
	ctx, s.quit = context.WithCancel(ctx)
	defer s.quit()
	ctx, stopNow := s.state.DelayStop(ctx, s.config.DrainDelay)
	defer stopNow()
	defer func() { err = errors.Join(err, s.closeOrAbandon()) }()
	starting, started := context.WithCancel(ctx)
	defer started()
	go s.state.LogStart(starting)
	if err = s.open(ctx); err == nil {
		err = s.role.awaitListen(ctx)
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // a stop during the start is no failure
	}
	if err != nil {
		return err
	}
	go s.history.Run(ctx, func() ([]time.Duration, []uint64) { return s.telemetry.Durations(observe.RouteStream, http.MethodPost) })
	if s.address, err = s.public.Open(s.config.Listen); err != nil {
		return err
	}
	go s.shedConnections(ctx)
	go s.handler.DismissWhileUnready(ctx, httpapi.Readiness{
		Unready: func() bool { return s.state.Unready() != "" }, Stopping: s.state.Stopping, KeepsReaders: func() bool { return s.role.keepsReaders(ctx) },
	})
	ready := make(chan error, 1)
	go func() { ready <- s.role.awaitReady(ctx) }()
	select {
	case err := <-s.failed:
		return err
	case err := <-ready:
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	started()
	if ctx.Err() == nil { // otherwise it was stopped before it could serve
		s.state.SetReady()
		s.role.greet(out)
		s.log.Info("serving", "address", s.address, "engine", s.config.Engine,
			"groups", s.node.Groups(), "synced", s.node.Durable())
	}
	select {
	case err := <-s.failed:
		return err
	case <-ctx.Done():
		s.drained = true
		return s.drain()
	}
}

// pollLinger is how long the feed keeps a watch for a long-polling client's next request.
const pollLinger = time.Second

// open starts everything behind the public listener.
func (s *Server) open(ctx context.Context) (err error) {
	s.disk = vfs.Watch(s.env.FS)
	s.fitMemory()
	s.connections = connectionLimit(s.config.Limits.Connections, s.defaultConnections(), s.env.OpenFiles, s.log)
	s.feed = feed.New(feed.Options{Watches: waiters(s.config.Limits.Waiters, s.connections), TotalBytes: int(s.budgets.Events), Linger: pollLinger})
	s.awareness = awareness.New(awareness.Options{
		Feed:     s.feed,
		Retained: s.budgets.Events,
		Now:      s.now,
		// Head is unused until the node is open.
		Head: func(ctx context.Context, name stream.Name) (stream.Info, error) { return s.node.Head(ctx, name) },
	})
	if err := s.openTelemetry(); err != nil {
		return err
	}
	if s.policy, err = s.openAccess(); err != nil {
		return err
	}
	if err := s.openAdmin(); err != nil {
		return err
	}
	if s.clientTLS, err = s.openCertificate(ctx); err != nil {
		return err
	}
	if err := s.role.start(ctx); err != nil {
		return err
	}
	s.policy.Follow(ctx, s.role.keyDirectory())
	if err := s.openPublic(); err != nil {
		return err
	}
	s.opened.Store(true)
	return nil
}
