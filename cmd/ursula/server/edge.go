package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"ursula/cmd/ursula/config"
	"ursula/control/cluster"
	"ursula/control/scrub"
	"ursula/control/stores"
	"ursula/core/base/rpc"
	"ursula/core/node"
	"ursula/core/node/buckets"
	"ursula/core/node/replica"
	"ursula/core/subscription"
	"ursula/edge/archive"
	edgeserver "ursula/edge/server"
	"ursula/infra/credentials/jwt"
	"ursula/infra/natsd"
)

// edge is the role of a server without a data directory, which serves the streams of a cluster.
type edge struct {
	*Server
	*edgeserver.Edge                          // nil until start
	bus              *natsd.Edge              // nil until the cluster is found
	tuneBus          func(*natsd.EdgeOptions) // nil except in tests
}

// start waits for a node of the cluster to answer, and opens a node without replicas to route
// requests.
func (e *edge) start(ctx context.Context) (err error) {
	c := &e.config
	e.Edge, err = edgeserver.New(edgeserver.Options{
		ID:           c.Cluster.NodeID,
		Addresses:    c.NodeAddresses(),
		Origin:       e.origin,
		Dial:         e.env.Dial,
		TLS:          tlsFiles(c.Cluster.TLS),
		Uncompressed: c.Compress == config.CompressOff,
		ShortOfCPU:   e.env.ShortOfCPU,
		Log:          e.log,
		Waiting: func(err error) {
			e.state.At("waiting for the cluster: " + strings.ReplaceAll(err.Error(), "\n", "; "))
		},
	})
	if err != nil {
		return err
	}
	e.stops[stopLinks] = e.disconnect
	e.monitorLinks(e.Links)
	e.state.At("looking for a node of the cluster at " + c.Nodes)
	if err := e.Find(ctx); err != nil {
		return err
	}
	c.Hot.Bytes = 2 * c.Limits.InflightBytes // only requests in progress use it
	e.createStores(e.disk, nil, e.env.OpenStoreForReading)
	options := e.nodeOptions()
	options.Groups, options.CheckpointEvery, options.PieceBytes = e.View.List().Groups, 0, edgeserver.PieceBytes
	var shared stores.Archive
	options.Objects = func() (objects node.Objects, err error) {
		objects, shared, err = e.stores.OpenEdge(stores.Members{Remote: e.Objects, IDs: e.View.IDs, Reachable: func() bool { return e.Reachable() != "" }})
		return objects, err
	}
	leader := func() string { return e.node.ReplicaSet().Leader(replica.MetadataGroup) }
	options.Cluster = &node.Cluster{
		Calls: e.Links, Peers: e.View.IDs, Replicas: e.View.Replicas, Metadata: cluster.AskMetadata(e.Links),
		FeatureVersion: func() uint64 { return e.View.List().FeatureVersion() },
		Buckets: buckets.NewClient(e.View.IDs, leader, func(ctx context.Context, member string, payload []byte) ([]byte, error) {
			return e.Links.Call(ctx, member, rpc.Buckets, payload)
		}),
	}
	if e.node, err = node.OpenEdge(options); err != nil {
		return err
	}
	e.stops[stopNode] = e.closeNode
	budgets := cluster.Budgets{Node: e.node, Members: e.View.List, Replicas: e.View.Replicas}
	budgets.Update()
	e.Go(budgets.Run)
	e.Go(e.node.Splitter().Follow)
	e.Go(e.node.BucketPolicy().Follow)
	e.Go(e.node.BucketPolicy().Confirm)
	archived := archive.Options{
		Roots:          shared.Roots,
		Objects:        shared.Objects,
		HeartbeatEvery: e.heartbeat,
		PieceBytes:     edgeserver.PieceBytes,
		Now:            e.now,
	}
	if shared.Roots != nil && c.Stale == config.StaleServe {
		archived.StaleReads = archive.Serve
	}
	if err := e.Start(edgeserver.Sources{Nodes: e.node, Archive: archived, Current: e.feed.Current}, e.fail); err != nil {
		return err
	}
	e.startMonitor(nil, noStatus)
	if cache := e.stores.Cache; cache != nil {
		e.Go(func(ctx context.Context) { scrub.Edge(ctx, cache, e.node.ClusterMetadata(scrub.RecordKey), e.log) })
	}
	return e.startFeed()
}

func (e *edge) buildAPI() api {
	a := e.newClusterAPI(e.Links, e.controlHop(e.Links).OrAny(e.Reachable))
	a.protocol.Reader, a.protocol.Writer, a.appender = e.Reads, e.Writer(e.node), e.Appender(a.appender)
	a.protocol.IsTail, a.protocol.PieceBytes, a.protocol.Present = e.isTail, edgeserver.PieceBytes, e.node
	a.console.Status, a.console.EdgeHealth = e.Status, e.monitor.Health
	return a
}

func (e *edge) routeAdmin(mux *http.ServeMux)         { mux.HandleFunc("/v1/", edgeserver.RefuseAdmin) }
func (e *edge) keyDirectory() jwt.Directory           { return nil }
func (e *edge) awaitListen(context.Context) error     { return nil }
func (e *edge) awaitReady(ctx context.Context) error  { return e.node.Ready(ctx) }
func (e *edge) beginDrain(context.Context)            {}
func (e *edge) unserved() string                      { return e.Unready(e.node.Groups()) }
func (e *edge) rolloutBlocked() string                { return "" }
func (e *edge) keepsReaders(ctx context.Context) bool { return e.Reads.CanFallBack(ctx) }
func (e *edge) currentSecret() string                 { return "" }
func (e *edge) subscriptionStats() subscription.Stats { return subscription.Stats{} }

func (e *edge) mayBeStale(p *buckets.Policy) bool {
	return e.config.Stale != config.StaleServe && p.MayBeStale()
}

func (e *edge) disconnect() error {
	e.Stop()
	if e.bus != nil {
		e.bus.Close()
	}
	return e.Close()
}

func (e *edge) greet(w io.Writer) {
	fmt.Fprintf(w, `Ursula serves the streams of a cluster.

  streams  %s/v1/stream/
  server   %[1]s (for --server and the clients' buckets)
  admin    http://%s (/healthz /readyz /metrics)%s
  nodes    %s

`, baseURL(&e.config, e.address), e.config.AdminListen, e.consoleLine(), e.config.Nodes)
}
