package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/cluster"
	"ursula/control/health"
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/scrub"
	"ursula/control/stores"
	"ursula/core/cold"
	"ursula/core/cold/heartbeat"
	"ursula/core/node"
	"ursula/core/storage/datadir"
	"ursula/core/stream"
	"ursula/infra/natsd"
)

// openNode opens the data directory, standalone or as a member of a cluster.
func (s *Server) openNode(ctx context.Context) (err error) {
	if err := s.fitVolume(); err != nil {
		return err
	}
	s.stores = s.newStores()
	options := s.nodeOptions()
	if s.config.Cluster.Enabled() {
		if err := s.joinCluster(ctx, &options); err != nil {
			return err
		}
	}
	if s.node, err = node.Open(ctx, options); err != nil {
		return err
	}
	if err := s.startStores(); err != nil {
		return err
	}
	if s.cluster != nil {
		if err := s.startMember(); err != nil {
			return err
		}
	}
	return s.openSubscriptions()
}

// nodeOptions translates the configuration into the node's terms.
func (s *Server) nodeOptions() node.Options {
	c := &s.config
	return node.Options{
		FS: s.env.FS, Dir: c.Data, Engine: c.Engine, NodeID: c.Cluster.NodeID,
		Groups: c.Groups, Shards: s.shards, SegmentBytes: c.SegmentBytes, MaxStreams: c.Limits.Streams, MaxProducers: c.Limits.Producers,
		ExpiryGrace: c.ExpiryGrace,
		Watermarks: cold.Watermarks{
			Flush: s.hotMark(c.Hot.FlushAt), Evict: s.hotMark(c.Hot.Evict()), Reject: s.hotMark(c.Hot.RejectAt),
		},
		Objects: s.stores.Open, CheckpointEvery: c.Cold.Interval, CheckpointGrace: c.Cold.Grace, HeartbeatEvery: s.heartbeat, Claimed: s.stores.Claimed,
		Room:    c.Room,
		Publish: s.feed.Publish, Led: s.led, Restored: s.feed.Restored, Succeeded: s.succeeded,
		Now:     s.now,
		OnFatal: s.fail, Starting: s.state.At,
		OnSync: s.telemetry.Synced,
		Logger: s.log,
		Tracer: s.telemetry.Tracer(),
	}
}

// hotMark is a share of the memory for hot bytes.
func (s *Server) hotMark(share float64) int64 { return int64(share * float64(s.config.Hot.Bytes)) }

// minCheckpointTimeout is the least time that the final checkpoint gets. A longer --drain-timeout extends it.
const minCheckpointTimeout = 15 * time.Second

// closeNode closes the node, with a final checkpoint if the server was asked to stop.
func (s *Server) closeNode(requested bool) error {
	if !requested {
		return s.node.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), max(s.config.DrainTimeout, minCheckpointTimeout))
	defer cancel()
	return s.node.Shutdown(ctx)
}

// member is a cluster member with its parts of the change feed.
type member struct {
	*cluster.Member
	env       Environment
	config    config.Cluster
	log       *slog.Logger
	directory *datadir.Directory
	node      *node.Node

	bus atomic.Pointer[natsd.Node] // nil until there is one
}

// joinCluster waits until the data directory belongs to a cluster, and completes the node's options.
func (s *Server) joinCluster(ctx context.Context, o *node.Options) (err error) {
	c := &s.config
	o.Directory, err = datadir.Claim(datadir.Options{
		FS: s.env.FS, Dir: c.Data, NodeID: c.Cluster.NodeID, Engine: c.Engine, Groups: c.Groups, Logger: s.log,
	})
	if err != nil {
		return err
	}
	m := &member{env: s.env, config: c.Cluster, log: s.log, directory: o.Directory}
	m.Member, err = cluster.Open(ctx, cluster.Options{
		Directory: o.Directory, Address: c.Cluster.Listen, Peers: c.Cluster.Peers.Addresses(), Groups: cmp.Or(c.Groups, datadir.DefaultGroups()),
		Listen: s.env.Listen, Dial: s.env.Dial, TLS: tlsFiles(c.Cluster.TLS),
		Traits: s.traits, SharedStore: c.Cold.Store.Shared(), ReplaceAfter: c.Cluster.ReplaceAfter, EdgeKeys: []string{scrub.RecordKey},
		Changed: m.setBusPeers, Step: s.state.At, Fail: s.fail, Tracer: s.telemetry.Tracer(), Log: s.log,
	})
	if err != nil {
		return errors.Join(err, o.Directory.Close())
	}
	s.cluster, o.Cluster = m, m.Connect()
	s.stores.Join(stores.Cluster{Self: c.Cluster.NodeID, Members: m.Members, Links: m.Links, Status: m.Status})
	o.Cluster.Flushed, o.Cluster.Statuses = s.stores.Peers.Flushed, heartbeat.Asker(m.Links)
	o.Cluster.Tails = m.sendTails
	return nil
}

// traits are what this node says of itself in the member list.
func (s *Server) traits() membership.Traits {
	c := &s.config
	return membership.Traits{
		Zone: c.Cluster.Zone, Store: s.stores.SharedURL(), Replicas: c.Cluster.Replicas, Splits: true, Extensions: true, Settings: true, Level: stream.Level,
	}
}

func (s *Server) reports() cluster.Reports {
	return cluster.Reports{Bill: s.stores.Bill, Health: s.monitor.Health, Volume: func() placement.Volume { return health.Volume(s.env.FS, s.config.Data) }}
}

// startMember starts the member's loops and its admin API, once its node is open.
func (s *Server) startMember() error {
	m, reports := s.cluster, s.reports()
	m.node, reports.Cold = s.node, s.stores.Peers.Report
	m.Start(s.node, reports, s.stores.Peers.Mirror().Retry)

	operations, o := m.Admin(s.node), s.adminOptions()
	o.Secret, o.Stop, o.Digest = m.Secret.Get, s.quit, operations.Digest
	s.clusterAdmin.Set(admin.New(operations, o))
	return s.startMemberFeed()
}

// close stops the member's background work. The node is closed next, and then the connections.
func (m *member) close() {
	m.Stop()
	if bus := m.bus.Swap(nil); bus != nil {
		bus.Close()
	}
}
