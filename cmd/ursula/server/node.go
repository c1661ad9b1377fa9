package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/cluster"
	"ursula/control/membership"
	"ursula/core/base/dirty"
	"ursula/core/base/rpc"
	"ursula/core/cold"
	"ursula/core/feed/changes"
	"ursula/core/node"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/infra/natsd"
)

// openNode opens the data directory, standalone or as a member of a cluster.
func (s *Server) openNode(ctx context.Context) (err error) {
	if err := s.fitVolume(); err != nil {
		return err
	}
	options := s.nodeOptions()
	if s.config.Cluster.Enabled() {
		if err := s.joinCluster(ctx, &options); err != nil {
			return err
		}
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
		Objects: s.openObjects, CheckpointEvery: c.Cold.Interval, CheckpointGrace: c.Cold.Grace, HeartbeatEvery: s.heartbeat, Claimed: s.claimed,
		Room:    c.Room,
		Publish: s.publish, Changed: s.changed,
		Led: s.led, Restored: s.restored, Succeeded: s.succeeded,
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

// member is a cluster member with its parts of the object store and the change feed.
type member struct {
	*cluster.Member
	env       Environment
	config    config.Cluster
	log       *slog.Logger
	directory *node.Directory
	node      *node.Node

	monitor *healthMonitor
	store   coldstore.Description // for cold objects
	stores  *coldStores
	objects objects

	bus           atomic.Pointer[natsd.Node]           // nil until there is one
	subscriptions atomic.Pointer[subscription.Manager] // the same
	resync        *dirty.Set[uint32]                   // groups of which other nodes may lack events
	teller        *changes.Teller                      // tells other nodes' subscriptions what has changed here
}

// joinCluster waits until the data directory belongs to a cluster, and completes the node's options.
func (s *Server) joinCluster(ctx context.Context, o *node.Options) (err error) {
	c := &s.config
	o.Directory, err = node.Claim(node.DirectoryOptions{
		FS: s.env.FS, Dir: c.Data, NodeID: c.Cluster.NodeID, Engine: c.Engine, Groups: c.Groups, Logger: s.log,
	})
	if err != nil {
		return err
	}
	m := &member{env: s.env, config: c.Cluster, log: s.log, directory: o.Directory, store: c.Cold.Store, stores: &s.stores}
	m.teller, m.resync = changes.NewTeller(m.tellChanges), dirty.NewSet[uint32]()
	m.Member, err = cluster.Open(ctx, cluster.Options{
		Directory: o.Directory, Address: c.Cluster.Listen, Peers: c.Cluster.Peers.Addresses(), Groups: cmp.Or(c.Groups, node.DefaultGroups()),
		Listen: s.env.Listen, Dial: s.env.Dial, TLS: tlsFiles(c.Cluster.TLS),
		Traits: s.traits, SharedStore: c.Cold.Store.Shared(), ReplaceAfter: c.Cluster.ReplaceAfter, EdgeKeys: []string{scrubbedKey},
		Changed: m.reachBus, Step: s.state.At, Fail: s.fail, Tracer: s.telemetry.Tracer(), Log: s.log,
	})
	if err != nil {
		return errors.Join(err, o.Directory.Close())
	}
	s.cluster, o.Cluster = m, m.Connect()
	o.Cluster.Flushed, o.Cluster.Statuses = m.flushed, m.statuses
	o.Cluster.Elected, o.Cluster.Tails, o.Cluster.Deleted = m.resync.Mark, m.tails, m.deleted
	return nil
}

// traits are what this node says of itself in the member list.
func (s *Server) traits() membership.Traits {
	c := &s.config
	t := membership.Traits{Zone: c.Cluster.Zone, Replicas: c.Cluster.Replicas, Splits: true, Extensions: true, Settings: true, Level: stream.Level}
	if c.Cold.Store.Shared() && s.stores.moved() { // until then it has objects that no other member has
		t.Store = c.Cold.Store.URL
	}
	return t
}

func (s *Server) reports() cluster.Reports {
	return cluster.Reports{Bill: s.bill, Volume: s.volume, Health: s.monitor.health}
}

// startMember starts the member's loops and its admin API, once its node is open.
func (s *Server) startMember() error {
	m, reports := s.cluster, s.reports()
	m.node, reports.Cold = s.node, m.cold
	m.mirrorObjects(s.node)
	m.Start(s.node, reports, m.objects.mirror.Load().Retry)

	m.Go(m.objects.mirror.Load().Run)
	m.Links.Handle(rpc.Backups, m.answerBackups)
	m.Links.Handle(rpc.Statuses, m.answerStatuses)

	m.Go(m.teller.Run)
	m.Go(m.tellResync)
	m.Links.Handle(rpc.Listen, m.answerListen)
	m.Links.Handle(rpc.Changes, m.answerChanges)
	m.Links.Handle(rpc.Resync, m.answerResync)

	operations, o := m.Admin(s.node), s.adminOptions()
	o.Secret, o.Stop, o.Digest = m.Secret.Get, s.quit, operations.Digest
	s.clusterAdmin.Set(admin.New(operations, o))
	return s.openTails(m.openBus(s.hub, s.tuneBus))
}

// close stops the member's background work. The node is closed next, and then the connections.
func (m *member) close() error {
	m.Stop()
	if bus := m.bus.Swap(nil); bus != nil {
		bus.Close()
	}
	return m.objects.close()
}
