// Package server puts a server together: a node, the protocol in front of it,
// subscriptions beside it, and the two listeners.
//
// It owns the order in which the parts start and end, and no behaviour of its
// own. Starting: storage, subscriptions, listeners, then readiness. Ending:
// readiness fails for the drain delay, new requests are refused, live readers end
// cleanly, requests under way finish, then subscriptions close, and storage after a final checkpoint.
package server

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/lean"
	"ursula/core/httpapi/pace"
	"ursula/core/node"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/observed"
	"ursula/core/subscription"
	"ursula/core/subscription/webhook"
	"ursula/infra/credentials/jwt"
	"ursula/infra/natsd"
	"ursula/infra/otel"
	"ursula/infra/rpc/transport"
)

// Server is a server that has not ended yet.
type Server struct {
	env    Environment
	config config.Config
	shards int // of the journal; 0 leaves it to the node
	log    *slog.Logger
	access access.Policy // asked by both ports
	issuer *jwt.Issuer   // nil without one

	hub           *feed.Hub
	tails         atomic.Pointer[remoteTails] // nil on a standalone node, and until the cluster is found
	stores        coldStores
	node          *node.Node
	store         *observed.Store   // of the cold objects
	copies        *blockcache.Cache // of those in S3; nil when they are elsewhere
	cluster       *cluster          // nil on a standalone node
	edge          *edge             // nil on a node
	origin        membership.Origin // of the restored cluster that an edge follows; zero at first
	subscriptions atomic.Pointer[subscription.Manager]
	webhooks      *webhook.Client
	handler       *httpapi.Handler
	telemetry     *otel.Telemetry
	monitor       *healthMonitor
	starting      starting

	clusterAdmin atomic.Pointer[http.Handler] // nil until the node is open
	backups      atomic.Pointer[http.Handler] // the same, and without a store that has any
	standalone   http.Handler                 // describes a node without a cluster
	scrub        atomic.Pointer[clusterScrub] // nil until the node is open, and at an edge
	consoles     consoles
	secret       *admin.Secret // of a standalone node
	quit         func()        // begins an orderly end

	connections int                            // that clients may have at a time
	clients     atomic.Pointer[conns.Listener] // nil until the server listens

	secure *tls.Config // of clients' connections; nil: plain TCP
	pacer  *pace.Pacer // of clients' bodies
	plain  http.Handler
	front  *lean.Server // takes small requests from public; nil when it is turned off
	public *http.Server
	admin  *http.Server
	health *http.Server // nil without an address of its own
	opened atomic.Bool  // everything above is in place
	ready  atomic.Bool  // all was recovered; it stays so

	draining atomic.Bool
	closing  atomic.Bool // what is behind the admin port may be gone
	drained  bool        // the server was asked to stop, and did not fail

	// tuneBus and tuneEdge, if not nil, change how the bus is opened. They are for tests.
	tuneBus  func(*natsd.Options)
	tuneEdge func(*natsd.EdgeOptions)
	// heartbeat is the time between heartbeats in S3, 0 for the usual one. It is for tests, too.
	heartbeat time.Duration

	failed chan error // what ends the server before its time

	reload    chan struct{} // holds a token when leadership has changed
	reloading sync.WaitGroup
	stop      context.CancelFunc
}

// Run runs a server until ctx ends and drains it then. It greets on out once it
// serves. The error is why it could not start, or what ended it.
func Run(ctx context.Context, c config.Config, log *slog.Logger, out io.Writer) error {
	defer tuneCollector()()
	return RunIn(ctx, System(), c, log, out)
}

// newServer returns a server of which nothing runs yet.
func newServer(c config.Config, log *slog.Logger) *Server {
	if c.Traces.Enabled() {
		log = slog.New(otel.Logs(log.Handler()))
	}
	if c.Edge() { // nobody has named it
		c.Cluster.NodeID = transport.EdgeID(rand.Text())
	}
	s := &Server{
		env: System(), config: c, log: log, access: access.AllowAll{}, starting: starting{log: log},
		failed: make(chan error, 8), reload: make(chan struct{}, 1),
	}
	s.monitor, s.standalone = &healthMonitor{server: s}, s.standaloneStatus()
	return s
}

// run is Run.
func (s *Server) run(ctx context.Context, out io.Writer) (err error) {
	ctx, s.quit = context.WithCancel(ctx)
	defer s.quit()
	ctx, stopNow := delayStop(ctx, s.announceStop)
	defer stopNow()
	defer func() { err = errors.Join(err, s.close()) }()
	starting, started := context.WithCancel(ctx)
	defer started()
	go s.starting.report(starting)
	if err := s.open(ctx); err != nil {
		return err
	}
	s.monitor.start()
	if s.cluster == nil { // a member needs its peers for this, and holds back writes meanwhile
		if err := s.awaitStore(ctx); err != nil {
			return err
		}
	}
	listener, err := s.listen()
	if err != nil {
		return err
	}
	s.serve(s.public, s.openFront(listener))
	ready := make(chan error, 1)
	go func() {
		err := s.awaitReady(ctx)
		if err == nil {
			err = s.awaitStore(ctx)
		}
		ready <- err
	}()
	select {
	case err := <-s.failed:
		return err
	case err := <-ready:
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	started()
	s.ready.Store(true)
	s.greet(out, listener.Addr().String())
	s.log.Info("serving", "address", listener.Addr().String(), "engine", s.config.Engine,
		"groups", s.node.Groups(), "synced", s.node.Durable())
	select {
	case err := <-s.failed:
		return err
	case <-ctx.Done():
		s.drained = true
		return s.drain()
	}
}

// fail ends the server. Only the first few reasons are kept.
func (s *Server) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// drain refuses new requests, ends live readers cleanly and waits for the rest.
func (s *Server) drain() error {
	s.draining.Store(true)
	s.log.Info("draining", "timeout", s.config.DrainTimeout)
	ctx, cancel := context.WithTimeout(context.Background(), s.config.DrainTimeout)
	defer cancel()
	if s.cluster != nil {
		s.cluster.stepDown(ctx)
	}
	err := s.handler.Drain(ctx)
	if s.front != nil {
		err = errors.Join(err, s.front.Shutdown(ctx))
	}
	if err = errors.Join(err, s.public.Shutdown(ctx)); err != nil {
		s.log.Warn("some requests did not finish in time", "error", err)
	}
	s.drainTraces(ctx)
	return nil
}

// sendTimeout bounds how long the end of a server waits for a collector.
const sendTimeout = 2 * time.Second

// drainTraces sends the spans of what has ended. A collector that takes too long
// misses the last of them.
func (s *Server) drainTraces(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if err := s.telemetry.Drain(ctx); err != nil {
		s.log.Warn("some spans were not sent in time", "error", err)
	}
}

// close ends what was started, in the opposite order.
func (s *Server) close() error {
	var errs []error
	s.closing.Store(true)
	if s.front != nil {
		errs = append(errs, s.front.Close())
	}
	if s.public != nil {
		errs = append(errs, s.public.Close())
	}
	if s.telemetry != nil {
		errs = append(errs, s.telemetry.Close(context.Background()))
	}
	if s.stop != nil {
		s.stop()
		s.reloading.Wait()
	}
	if m := s.subscriptions.Load(); m != nil {
		m.Close()
	}
	if s.webhooks != nil {
		s.webhooks.Close()
	}
	if scrub := s.scrub.Load(); scrub != nil {
		scrub.local.close()
	}
	if s.cluster != nil {
		errs = append(errs, s.cluster.close())
	}
	s.monitor.close()
	s.stores.end()
	if s.node != nil {
		errs = append(errs, s.closeNode(s.drained))
	}
	if s.cluster != nil {
		errs = append(errs, s.cluster.closeLinks())
	}
	if s.edge != nil {
		errs = append(errs, s.edge.close())
	}
	if s.hub != nil {
		s.hub.Close()
	}
	for _, last := range []*http.Server{s.admin, s.health} {
		if last != nil {
			errs = append(errs, last.Close())
		}
	}
	return errors.Join(errs...)
}
