// Package node wires the storage of one process together: its groups, what they share, and the
// background work.
//
// A Node implements the interfaces of core/store. Everything else is reached through its parts,
// each of which has its own state and knows only the parts that it needs.
//
// Invariants:
//   - what waits for the disk runs on the caller's goroutine or on a worker, never on one that
//     applies entries;
//   - background work (expiry, forks, splits, flushing) only proposes; the state machine decides
//     whether a command still applies.
//
// The package does not know HTTP or how Raft works.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/base/feature"
	"ursula/core/cold/fence"
	"ursula/core/node/buckets"
	"ursula/core/node/datadir"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/node/suspect"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/routing"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// Node is an open data directory and the groups in it. All methods may be called concurrently.
type Node struct {
	store.Reader
	store.Seeker
	store.Writer
	store.Appender

	options   Options
	directory *datadir.Directory // nil at an edge
	clock     streamClock
	groups    *replica.Set
	plans     *forward.Plans // nil on a standalone node
	// counts holds the live counters that all groups share, so that they outlast a dropped replica.
	counts    ClusterStats
	journal   *journals
	store     *objectStore
	indexer   *indexer
	memory    *memory
	proposer  *proposer
	reader    *reader
	writer    *writer
	expiry    *expiry
	forks     *fork.Driver
	buckets   buckets.Service
	policy    *buckets.Policy
	retention buckets.Retention
	folder    *buckets.Folder
	splitter  *routing.Splitter
	responder *responder
	host      *Host
	standby   *Standby

	stop    context.CancelFunc
	workers sync.WaitGroup
	closing sync.Once
}

// Open opens the data directory, recovers every group in it, and starts the background work. On a
// standalone node it returns once all groups serve. Damage is reported as a typed error that names
// the file and the position.
func Open(ctx context.Context, o Options) (*Node, error) {
	ctx, cancel := o.untilFatal(ctx)
	defer cancel()
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	directory, err := claimStandalone(&o, nil)
	if err != nil {
		return nil, err
	}
	recorded, err := datadir.IsDrill(o.FS, o.Dir)
	if err != nil {
		return nil, errors.Join(err, directory.Close())
	}
	o.Drill = o.Drill || recorded
	n := &Node{options: o, directory: directory}
	if err := n.open(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// OpenEdge returns a node without replicas and without a data directory. The members that
// Cluster.Replicas names answer for the groups, and Options.Groups is their number. Of the
// cluster's other functions only Calls, Peers, FeatureVersion, Metadata and Buckets are used. The
// caller runs Splitter().Follow and BucketPolicy().Follow.
func OpenEdge(o Options) (*Node, error) {
	o.Engine = Memory
	n := &Node{options: o.withDefaults()}
	if err := n.options.validate(); err != nil {
		return nil, err
	}
	if err := n.wire(datadir.NodeIdentity{NodeID: o.NodeID, Engine: Memory, Groups: o.Groups}); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// claimStandalone returns the directory that the caller has claimed, or claims it for a standalone
// node. seed is nil except in a restore.
func claimStandalone(o *Options, seed *datadir.Seed) (*datadir.Directory, error) {
	if o.Directory != nil {
		return o.Directory, nil
	}
	id := cmp.Or(o.NodeID, DefaultNodeID)
	d, err := Claim(datadir.Options{
		FS:     o.FS,
		Dir:    o.Dir,
		NodeID: id,
		Engine: o.Engine,
		Groups: o.Groups,
		Logger: o.Logger,
		Seed:   seed,
	})
	if err != nil {
		return nil, err
	}
	if err := d.Identity().CheckStandalone(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if d.Formed() {
		return d, nil
	}
	if err := d.Form("", cmp.Or(o.Groups, datadir.DefaultGroups()), []string{id}); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (n *Node) open(ctx context.Context) error {
	n.options.Starting("reading the journal")
	if err := n.wire(n.directory.Identity()); err != nil {
		return err
	}
	if n.Durable() {
		if err := n.journal.open(&n.options, n.ceiling(), n.phase(), suspectCut(n.directory)); err != nil {
			return err
		}
		if err := n.beginRun(); err != nil {
			return err
		}
	}
	if n.options.Cluster == nil {
		if err := n.raiseFeatureVersion(); err != nil {
			return err
		}
	}
	if err := n.host.start(ctx); err != nil {
		return err
	}
	if err := n.directory.Begin(); err != nil {
		return err
	}
	if n.options.Cluster == nil {
		if err := n.Ready(ctx); err != nil {
			return err
		}
		if err := (splitHost{n.host}).checkChildren(); err != nil {
			return err
		}
		n.host.suspects.TryClear(ctx)
	}
	if n.options.Drill {
		n.options.Starting("looking for the first stream to expire")
		n.clock.stop(n.groups)
	}
	n.startWorkers()
	return nil
}

// raiseFeatureVersion records feature.Newest in the directory of a standalone node. A node on a
// full disk must start, so that streams can be deleted. It then keeps the recorded version, unless
// that is below feature.Oldest.
func (n *Node) raiseFeatureVersion() error {
	err := n.directory.RecordFeatureVersion(feature.Newest)
	switch {
	case err == nil:
	case n.directory.FeatureVersion() < feature.Oldest:
		return fmt.Errorf("record feature version %d: %w", feature.Newest, err)
	default:
		n.options.Logger.Warn("the feature version is not raised before the next start", "error", err)
	}
	return nil
}

// wire builds the parts, and opens the object store. It opens no replica and starts no goroutine.
func (n *Node) wire(id datadir.NodeIdentity) error {
	o := &n.options
	var slotsDir routing.Directory
	if n.Durable() {
		slotsDir = n.directory
	}
	slots, err := routing.OpenTable(slotsDir, id.Groups)
	if err != nil {
		return err
	}
	n.clock.wall = o.Now
	set := replica.Options{NodeID: id.NodeID, Slots: slots, Now: n.clock.now, Tracer: o.Tracer}
	if c := o.Cluster; c != nil {
		n.plans = forward.NewPlans(c.Calls)
		set.Forwarded, set.Excluded, set.HasMemberList = &n.counts.Forward, c.Excluded, c.HasMemberList
		set.Plans, set.Peers, set.Replicas, set.FeatureVersion = n.plans, c.Peers, c.Replicas, c.FeatureVersion
	} else {
		set.FeatureVersion = n.directory.FeatureVersion
	}
	n.groups = replica.NewSet(set)
	n.journal = &journals{groups: n.groups, self: id.NodeID, files: o.FS, dir: o.Dir, watermarks: o.Room, pacer: o.Pacer, loads: make([]atomic.Int64, o.Shards)}
	limit := &streamLimit{fixed: int64(o.MaxStreams)}
	if o.StreamsFollowDisk && o.Engine.Durable() {
		limit.space = n.indexUse
	}
	n.proposer = &proposer{groups: n.groups, journal: n.journal, references: fork.NewReferences(), now: set.Now, limit: limit}
	n.proposer.grace.Store(o.ExpiryGrace.Milliseconds())
	n.store = &objectStore{groups: n.groups, proposer: n.proposer, tracer: o.Tracer, log: o.Logger}
	n.proposer.store = n.store
	if err := n.store.open(o, n.ClusterMetadata(fence.IdentityKey), fence.Options{
		Refuse: func(reason error) error { return n.directory.Refuse(reason, o.Now()) },
		Stop: func(reason error) {
			n.stop() // the flusher must not go on with other groups
			o.OnFatal(reason)
		},
	}); err != nil {
		return err
	}
	n.indexer = &indexer{groups: n.groups, proposer: n.proposer, store: n.store, lowOnSpace: n.journal.lowOnSpace, log: o.Logger}
	n.store.checkpointed, n.store.movable = func() {}, n.indexer.movable
	if n.Durable() {
		n.indexer.open(o, n.ceiling(), func() float64 { return n.memory.cacheUrgency(o.CacheStreams) }, func() int64 { return n.memory.keepBudget() })
		n.journal.changed, n.store.cache = n.indexer.cache.Wake, n.indexer.cache
		if o.Cluster == nil {
			n.store.checkpointed = n.indexer.cache.Wake // see behindStore
		}
	}
	n.wireStreams(slots)
	n.wireBuckets()
	n.wireHost(id, slots)
	return nil
}

func (n *Node) phase() float64 { return n.options.phase(n.directory.Identity().NodeID) }

func (n *Node) ceiling() ceiling { return ceiling{&n.options, n.store.budget, n.indexer} }

// wireStreams builds the parts that read, write, fork and expire streams.
func (n *Node) wireStreams(slots *routing.Table) {
	o := &n.options
	n.memory = &memory{
		budget: n.store.budget, cache: n.indexer.cache, maxEntries: max(o.Budgets.Streams, o.Watermarks.Reject/entryBytes+2*int64(o.CacheStreams)),
		short:   o.Budgets.Short,
		largest: n.indexer.largestExcess,
		object:  o.Budgets.Object,
	}
	n.memory.maxExcess.Store(max(o.Budgets.LargeEntries, o.Watermarks.Reject+2*stream.ExcessLimit(o.CacheStreams)))
	n.store.objectBytes = func(group uint32) int { return int(min(o.Budgets.Object, n.memory.limit(group).Object)) }
	n.reader = &reader{groups: n.groups, proposer: n.proposer, objects: n.store.reader, pieceBytes: o.PieceBytes, copyPages: o.Budgets.CopyPages}
	n.forks = fork.NewDriver(fork.Options{
		Groups:          n.groups,
		Proposer:        n.proposer,
		Streams:         n.reader,
		Memory:          n.memory,
		Logger:          o.Logger,
		AwaitCheckpoint: n.store.awaitCheckpoint,
		Collect:         n.store.flusher.Kick,
		Activated:       func(e stream.Expiry) { n.expiry.schedule(e, n.proposer.now()) },
	})
	n.expiry = &expiry{
		groups:   n.groups,
		proposer: n.proposer,
		journal:  n.journal,
		forks:    n.forks,
		grace:    o.ExpiryGrace,
		now:      o.Now,
		log:      o.Logger,
		kick:     make(chan struct{}, 1),
		clock:    clockWatch{log: o.Logger, began: time.Now(), skewed: make(map[string]bool)},
	}
	admitter := &admitter{proposer: n.proposer, memory: n.memory, expiry: n.expiry}
	n.writer = &writer{
		groups:       n.groups,
		proposer:     n.proposer,
		admitter:     admitter,
		memory:       n.memory,
		reader:       n.reader,
		forks:        n.forks,
		resolver:     fork.Resolver{Streams: n.reader, Memory: n.memory, Clustered: o.Cluster != nil},
		maxProducers: o.MaxProducers,
	}
	n.Appender = &appender{groups: n.groups, admitter: admitter, writer: n.writer}
	n.responder = &responder{
		groups: n.groups, slots: slots, proposer: n.proposer, memory: n.memory, reader: n.reader, forks: n.forks, admitter: admitter,
	}
	n.Reader, n.Seeker, n.Writer = configured.NewFolds(n.reader), n.reader, n.writer
}

func (n *Node) wireBuckets() {
	o := &n.options
	policy := buckets.PolicyOptions{Groups: n.groups, Service: n.Buckets}
	local := buckets.Local{Groups: n.groups}
	if c := o.Cluster; c != nil {
		policy.Changes, policy.Peers, policy.Count = n.ClusterMetadata(namespace.ChangedKey), c.Peers, c.Count
		n.buckets = c.Buckets
	}
	n.policy = buckets.NewPolicy(policy)
	if n.buckets == nil {
		local.Cluster = buckets.Cluster{Groups: n.groups, Proposer: n.proposer, Policy: n.policy, Clock: n.clock.running}
		local.Leftovers = buckets.Leftovers{Groups: n.groups, Proposer: n.proposer, Forks: n.forks, Logger: o.Logger}
		local.Deleted = n.sweepSubscriptions
		n.buckets = local
	}
	n.folder = buckets.NewFolder(buckets.FolderOptions{
		Groups:   n.groups,
		Proposer: n.proposer,
		Policy:   n.policy,
		Streams:  n.reader,
		Memory:   n.memory,
		Pacer:    o.Pacer,
		MaxBytes: int(o.Budgets.Fold),
		Logger:   o.Logger,
	})
	n.store.Audit.Lost = n.folder.SetLost
	n.retention = buckets.Retention{
		Groups:   n.groups,
		Proposer: n.proposer,
		Policy:   n.policy,
		Folder:   n.folder,
		Trim:     n.writer.trim,
		Pacer:    o.Pacer,
		Logger:   o.Logger,
	}
	n.proposer.policy, n.writer.buckets, n.store.Heartbeat.Buckets = n.policy, n.buckets, n.policy.Reading
	n.writer.resolver.Settings = n.policy
}

// wireHost builds the parts that open, observe and split replicas.
func (n *Node) wireHost(id datadir.NodeIdentity, slots *routing.Table) {
	o := &n.options
	events := &notifier{
		o:        o,
		groups:   n.groups,
		flusher:  n.store.flusher,
		forks:    n.forks,
		expiry:   n.expiry,
		folder:   n.folder,
		saver:    &bucketSaver{store: n.store, kick: make(chan struct{}, 1)},
		rerouted: dirty.NewSet[uint32](),
	}
	n.host = &Host{
		o:         o,
		directory: n.directory,
		id:        id,
		groups:    n.groups,
		slots:     slots,
		journal:   n.journal,
		store:     n.store,
		proposer:  n.proposer,
		indexer:   n.indexer,
		notifier:  events,
		suspects:  &suspect.Tracker{Self: id.NodeID, Directory: n.directory, Groups: n.groups, Logger: o.Logger},
		workers:   &n.workers,
		counts:    &n.counts,
		memory:    n.ceiling().replayMemory(),
	}
	n.splitter = routing.NewSplitter(routing.SplitterOptions{
		Table:     slots,
		Record:    n.ClusterMetadata(routing.RecordKey),
		Host:      splitHost{n.host},
		Published: n.store.published,
		Rerouted:  events.rerouted.Mark,
		Logger:    o.Logger,
	})
	n.host.splitter = n.splitter
	n.standby = &Standby{groups: n.groups, underPressure: n.journal.mayRefuse, rerouted: events.rerouted.Mark}
	if c := o.Cluster; c != nil {
		n.host.ticker = group.NewTicker(o.SleepUntil, o.ShortOfCPU)
		n.host.readIndex, events.notices = forward.NewReadIndex(n.responder, c.Calls), forward.NewNotices(n.responder, c.Calls, n.groups.Others)
	}
}

func (n *Node) startWorkers() {
	workers := []func(context.Context){
		n.store.flusher.Run, n.forks.Run, n.host.notifier.run, n.splitter.Run,
		n.policy.Follow, n.policy.CountUsage,
	}
	if !n.options.Drill {
		workers = append(workers, n.expiry.run, n.retention.Run, n.folder.Run)
	}
	if guard := n.store.guard; guard != nil {
		workers = append(workers, func(ctx context.Context) { guard.Run(ctx, n.store.Heartbeat.Run) }, n.host.notifier.saver.run)
	}
	if c := n.options.Cluster; c != nil {
		workers = append(workers, n.splitter.Follow, n.standby.watchLag, n.standby.watchStuck)
		if c.Streams != nil {
			workers = append(workers, n.host.serveStates)
		}
	} else if engine := n.groups.At(replica.MetadataGroup).Raft; engine != nil {
		slots, _, _ := engine.Replica().WatchMetadata(routing.RecordKey)
		n.splitter.AdoptRestored(slots)
	}
	if n.Durable() {
		workers = append(workers, n.indexer.run, n.indexer.runMerges, n.host.suspects.Run, n.refreshRun)
	}
	for _, c := range n.journal.compactors {
		workers = append(workers, func(ctx context.Context) { c.Run(ctx, n.journal.logs) })
	}
	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	for _, run := range workers {
		n.workers.Go(func() { run(ctx) })
	}
}

// Ready returns once every group that a local replica serves has a leader that answers. A node that
// returns after its groups were reassigned drops its replicas meanwhile.
func (n *Node) Ready(ctx context.Context) error {
	for _, g := range n.groups.All() {
		if !g.Serves() {
			continue
		}
		step := fmt.Sprintf("waiting for group %d", g.ID)
		if g.Raft != nil {
			step = fmt.Sprintf("waiting for a majority of the voters of group %d: %s", g.ID, strings.Join(g.Raft.View().Voters, ", "))
			if leader, _ := g.Raft.Leader(); leader != "" && !g.Raft.Leads() {
				step = fmt.Sprintf("catching up with node %s, the leader of group %d", leader, g.ID)
			}
		}
		n.options.Starting(step)
		returned, err := g.CatchUp(ctx)
		if returned {
			n.standby.rerouted(g.ID)
		}
		if err != nil && g.IsOpen() && g.Serves() {
			return fmt.Errorf("group %d: %w", g.ID, err)
		}
	}
	return nil
}

// Groups returns the number of groups that this node knows of.
func (n *Node) Groups() int { return n.groups.Map().Groups() }

// Shards returns the number of journal shards.
func (n *Node) Shards() int { return n.options.Shards }

// Durable reports whether acknowledged data is on disk.
func (n *Node) Durable() bool { return n.options.Engine.Durable() }

// Directory returns the data directory, or nil at an edge.
func (n *Node) Directory() *datadir.Directory { return n.directory }

// ReplicaSet returns the part that knows where groups are served and led.
func (n *Node) ReplicaSet() *replica.Set { return n.groups }

// Host returns the part that opens and drops replicas.
func (n *Node) Host() *Host { return n.host }

// Standby returns the part that takes a member's replicas out of service.
func (n *Node) Standby() *Standby { return n.standby }

// Splitter returns the part that splits groups and follows the slot map.
func (n *Node) Splitter() *routing.Splitter { return n.splitter }

// Peer returns the part that answers the calls of other nodes.
func (n *Node) Peer() forward.Node { return n.responder }

// Buckets returns the tenants' buckets. Transient errors wrap store.ErrUnavailable.
func (n *Node) Buckets() buckets.Service { return n.buckets }

// BucketPolicy returns the part that knows the settings and the usage of buckets.
func (n *Node) BucketPolicy() *buckets.Policy { return n.policy }

// Cold returns the parts that maintain the object store.
func (n *Node) Cold() *Cold { return &n.store.Cold }

// ClusterMetadata returns the metadata entry of the cluster with a key.
func (n *Node) ClusterMetadata(key string) ClusterMetadata {
	return ClusterMetadata{groups: n.groups, proposer: n.proposer, cluster: n.options.Cluster, key: key}
}

// Metadata returns the metadata entries in which subscriptions keep their state.
func (n *Node) Metadata() subscription.Metadata {
	return subscriptionMetadata{groups: n.groups, proposer: n.proposer, memory: n.memory, policy: n.policy, buckets: n.buckets}
}

// Streams returns the streams as subscriptions see them.
func (n *Node) Streams() subscription.Streams {
	return subscriptionStreams{groups: n.groups, reader: n.reader, writer: n.writer, policy: n.policy}
}

// Now reads the node's wall clock.
func (n *Node) Now() time.Time { return n.options.Now() }

// Drill reports whether the node runs as a drill, because of Options.Drill or its directory.
func (n *Node) Drill() bool { return n.options.Drill }

// StreamTime reads the clock that stamps this node's commands. It differs from Now only in a drill.
func (n *Node) StreamTime() time.Time { return time.UnixMilli(n.clock.now()) }
