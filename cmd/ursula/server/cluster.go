package server

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/membership/bootstrap"
	"ursula/control/membership/memberlist"
	"ursula/control/membership/rollback"
	"ursula/control/placement/place"
	"ursula/control/placement/reconciler"
	"ursula/core/base/dirty"
	"ursula/core/base/trace"
	"ursula/core/feed/changes"
	"ursula/core/node"
	"ursula/core/replication/election"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/core/subscription"
	"ursula/infra/natsd"
	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
)

// cluster is what a member of a cluster has beside a standalone node: links to
// the others, what it knows of them, and the reconciler of its groups.
type cluster struct {
	env    Environment
	config config.Cluster
	log    *slog.Logger
	tracer trace.Tracer // nil: nothing is followed

	directory *node.Directory
	members   *memberlist.Store
	where     atomic.Pointer[whereabouts]
	bootstrap *bootstrap.Bootstrap
	secret    *admin.Secret
	memory    *rollback.Memory // of what other members' directories have acknowledged
	check     rollback.Check   // of this directory
	fail      func(error)      // ends the server
	bill      func() place.Bill
	volume    func() place.Volume
	monitor   *healthMonitor
	links     *transport.Transport
	raft      *rafttransport.Transport

	store      coldstore.Description // for cold objects
	stores     *coldStores
	objects    objects
	bus        atomic.Pointer[natsd.Node] // nil until there is one
	node       *node.Node
	elections  *election.Elections
	server     atomic.Pointer[forward.Server]        // nil until the node is open
	edges      atomic.Pointer[forward.Server]        // the same, for the calls of edges
	reconciler atomic.Pointer[reconciler.Reconciler] // the same

	subscriptions atomic.Pointer[subscription.Manager] // the same
	resync        *dirty.Set[uint32]                   // groups of which other nodes may lack events
	teller        *changes.Teller                      // tells other nodes' subscriptions what has changed here

	ctx     context.Context // of what runs
	stop    context.CancelFunc
	running sync.WaitGroup
}

// openCluster makes this node part of its cluster: the one that it was part of,
// one that its peers have, or one that it founds with them. It takes as long as
// its peers need to answer.
func openCluster(
	ctx context.Context, env Environment, c *config.Config, log *slog.Logger, steps *starting, tracer trace.Tracer,
) (k *cluster, err error) {
	k = &cluster{env: env, config: c.Cluster, store: c.Cold.Store, log: log, tracer: tracer}
	k.teller, k.resync = changes.NewTeller(k.tellChanges), dirty.NewSet[uint32]()
	k.directory, err = node.Claim(node.DirectoryOptions{
		FS: env.FS, Dir: c.Data, NodeID: c.Cluster.NodeID, Engine: c.Engine, Groups: c.Groups, Logger: log,
	})
	if err != nil {
		return nil, err
	}
	k.secret, err = admin.OpenSecret(k.directory, log)
	if err == nil {
		err = k.openMembership(ctx, c.Groups, steps)
	}
	if err != nil {
		return nil, errors.Join(err, k.close(), k.directory.Close())
	}
	return k, nil
}

// nodeOptions completes the options of the member's node.
func (c *cluster) nodeOptions(o *node.Options) {
	o.Directory = c.directory
	c.elections = c.newElections(c.directory.Identity().Groups)
	o.Cluster = &node.Cluster{
		Transport:    func(group uint32) raftgroup.Transport { return c.raft.Group(group) },
		Calls:        c.links,
		Check:        c.checkLogs,
		Peers:        c.peerIDs,
		Replicas:     c.replicas,
		Founders:     c.firstVoters(),
		Level:        c.level,
		Configurable: c.configurable,
		Flushed:      c.flushed,
		Elected:      c.resync.Mark,
		Tails:        c.tails,
		Deleted:      c.deleted,
		Silent:       c.elections.Silent,
		Statuses:     c.statuses,
		Count:        c.count,
		Metadata:     metadataFrom(c.links),
	}
}

// peerIDs names the other members.
func (c *cluster) peerIDs() (ids []string) {
	for _, p := range c.links.Peers() {
		ids = append(ids, p.ID)
	}
	return ids
}

// reportPerGroup bounds what it costs that members report all their groups to
// each other: some 1 % of a core with any number of them.
const reportPerGroup = 5 * time.Millisecond

// attach begins to answer for the node, and to keep its groups.
func (c *cluster) attach(n *node.Node) {
	c.node = n
	k := reconciler.New(reconciler.Options{
		Self: c.config.NodeID, Members: c.list(), Groups: groupsPort{n}, Peers: reportsPort{c.links},
		First: c.first(), Traits: c.traits, ReplaceAfter: c.config.ReplaceAfter, Unfit: n.Unfit, Cold: c.cold, Bill: c.bill,
		Volume: c.volume, Health: c.monitor.health, Log: c.log,
		PerGroup: reportPerGroup, Outage: outage(c.directory.Identity().Groups),
	})
	c.reconciler.Store(k)
	c.mirrorObjects(n)
	for role, server := range map[forward.Node]*atomic.Pointer[forward.Server]{n: &c.server, forEdges{n}: &c.edges} {
		answering := forward.NewServer(role)
		answering.Trace(c.tracer)
		server.Store(answering)
	}
	ctx, stop := context.WithCancel(context.Background())
	c.ctx, c.stop = ctx, stop
	c.running.Go(func() { k.Run(ctx) })
	c.running.Go(func() { c.teller.Run(ctx) })
	c.running.Go(func() { c.tellResync(ctx) })
	c.running.Go(func() { c.list().Follow(ctx, c.log) })
	c.running.Go(func() { c.secret.Learn(ctx, n.ClusterMetadata(admin.RecordKey)) })
	c.running.Go(func() { c.memory.Run(ctx, c.config.NodeID, c.askAcknowledged) })
	c.running.Go(func() { c.finishCheck(ctx) })
	c.running.Go(func() { n.LearnIdentity(ctx) })
	c.running.Go(func() { c.objects.mirror.Load().Run(ctx) })
	c.running.Go(func() { c.detector().Run(ctx) })
	c.running.Go(func() { c.elections.Run(ctx) })
}

func (c *cluster) run(loop func(context.Context)) { c.running.Go(func() { loop(c.ctx) }) }

// close ends what attach began; the server closes the node, and then
// the links.
func (c *cluster) close() error {
	if c.stop != nil {
		c.stop()
		c.running.Wait()
	}
	if bus := c.bus.Swap(nil); bus != nil {
		bus.Close()
	}
	return c.objects.close()
}

func (c *cluster) closeLinks() error {
	if c.links == nil {
		return nil
	}
	return errors.Join(c.links.Close(), c.raft.Close())
}
