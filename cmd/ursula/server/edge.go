package server

import (
	"context"
	"log/slog"

	"ursula/cmd/ursula/config"
	"ursula/control/cluster"
	"ursula/control/scrub"
	"ursula/core/base/rpc"
	"ursula/core/node"
	"ursula/core/node/buckets"
	"ursula/edge/archive"
	edgeserver "ursula/edge/server"
	"ursula/infra/natsd"
)

// edge is an edge with its parts of the object store and the change feed.
type edge struct {
	*edgeserver.Edge
	log     *slog.Logger
	archive archive.Options // of the store that all nodes share; zero without one
	bus     *natsd.Edge     // nil until the cluster is found
}

// openEdge waits for a node of the cluster to answer, and opens a node without replicas to route requests.
func (s *Server) openEdge(ctx context.Context) error {
	c := &s.config
	connected, err := edgeserver.New(edgeserver.Options{
		ID: c.Cluster.NodeID, Addresses: c.NodeAddresses(), Origin: s.origin, ServeStale: c.Stale == config.StaleServe,
		Dial: s.env.Dial, TLS: tlsFiles(c.Cluster.TLS), Log: s.log,
	})
	if err != nil {
		return err
	}
	e := &edge{Edge: connected, log: s.log}
	s.edge = e
	s.state.At("looking for a node of the cluster at " + c.Nodes)
	if err := e.Find(ctx); err != nil {
		return err
	}
	c.Hot.Bytes = 2 * c.Limits.InflightBytes // only requests in progress use it
	s.stores = s.newStores()
	options := s.nodeOptions()
	options.Groups, options.CheckpointEvery = e.View.List().Groups, 0
	options.Objects, options.PieceBytes = s.openEdgeObjects, edgeserver.PieceBytes
	options.Cluster = &node.Cluster{
		Calls: e.Links, Peers: e.View.IDs, Replicas: e.View.Replicas, Metadata: cluster.AskMetadata(e.Links),
		Level: func() uint64 { return e.View.List().CommonLevel() },
		Buckets: buckets.NewClient(e.View.IDs, func(ctx context.Context, member string, payload []byte) ([]byte, error) {
			return e.Links.Call(ctx, member, rpc.Buckets, payload)
		}),
	}
	if s.node, err = node.OpenEdge(options); err != nil {
		return err
	}
	e.Go(s.node.Splitter().Follow)
	e.Go(s.node.BucketPolicy().Follow)
	if err := e.Start(edgeserver.Sources{Nodes: s.node, Archive: e.archive, Current: s.feed.Current}, s.fail); err != nil {
		return err
	}
	s.startMonitor(nil)
	if cache := s.stores.Cache; cache != nil {
		e.Go(func(ctx context.Context) { scrub.Edge(ctx, cache, s.node.ClusterMetadata(scrub.RecordKey), s.log) })
	}
	return s.startEdgeFeed()
}

func (e *edge) close() error {
	e.Stop()
	if e.bus != nil {
		e.bus.Close()
	}
	return e.Close()
}
