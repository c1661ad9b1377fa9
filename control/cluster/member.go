// Package cluster runs a node as a member of a cluster. It connects the parts of the control plane,
// which know nothing of each other, to the node and to the transport.
//
//   - Member opens the connections, finds or bootstraps the cluster, and runs the control loops.
//   - Roster answers who the members are and which of them have a group.
//   - Admin carries out the operations of the admin API.
//   - failover detects failed members and rolled-back disks.
//   - watchedCluster connects the watchdog, which detects a stalled disk or a slow node.
//   - replicas shows the node's replicas to the reconciler.
//   - censuses finds out whether a split would divide a large group.
//
// A member starts in three steps: Open, then node.Open with the options from Connect, then Watch
// and Start. It stops in reverse order: Stop, then the node's Close, then Close. The connections
// outlive the node because its final checkpoint needs them.
//
// The package knows nothing of flags, the object store or the change feed. They attach themselves
// through Member.Links, Options and Reports.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ursula/control/admin"
	"ursula/control/health/watchdog"
	"ursula/control/membership"
	"ursula/control/membership/bootstrap"
	"ursula/control/membership/detector"
	"ursula/control/membership/memberlist"
	"ursula/control/placement"
	"ursula/control/placement/reconciler"
	"ursula/core/base/feature"
	"ursula/core/base/invariants"
	"ursula/core/base/quota"
	"ursula/core/base/rpc"
	"ursula/core/base/trace"
	"ursula/core/cold/fence"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/nodetls"
)

// Options configure a member. Dial, TLS, EdgeKeys, CheckStore, Tracer and Violations are optional.
type Options struct {
	Directory *datadir.Directory // claimed by the caller, who also closes it
	Address   string             // listen address for other nodes
	Peers     map[string]string  // addresses by node id, used until there is a member list
	Groups    int                // number of groups in a new cluster
	PerNode   func() int         // returns placement.Input.PerNode; may be nil
	// Transit is the number of bytes of memory for large entries from other nodes, and half as many
	// for calls; 0: no limit.
	Transit int64

	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	TLS    *nodetls.Files

	// See transport.Options.
	Uncompressed bool
	HistoryBytes int64
	ShortOfCPU   func() bool

	// Traits returns this node's properties for the member list. It must not block.
	Traits       func() membership.Traits
	SharedStore  bool          // cold objects go to a store that other members can share
	ReplaceAfter time.Duration // how long a member may be silent before others get its groups
	// EdgeKeys is the shared metadata that edges may read, besides slots and bucket settings.
	EdgeKeys []string

	CheckStore func(context.Context) error // see bootstrap.Bootstrap

	Changed func(membership.List) // called with each newer member list
	Step    func(string)          // called with what the start is waiting for
	Fail    func(error)           // stops the server
	Tracer  trace.Tracer
	Log     *slog.Logger

	Violations *invariants.Violations
}

// Reports supply the parts of a member's report that do not come from its replicas. None may block.
type Reports struct {
	Cold   func() placement.Cold
	Bill   func() placement.Bill
	Volume func() placement.Volume
	Health func() placement.Health
	Wanted func() []string // see reconciler.Options
}

// Member is one node's part in its cluster.
type Member struct {
	Links   *transport.Transport
	Raft    *rafttransport.Transport
	Members *Roster
	Secret  *admin.Secret

	options    Options
	newDisk    bool // the directory belonged to no cluster before Open
	bootstrap  *bootstrap.Bootstrap
	failover   *failover
	watchdog   *watchdog.Watchdog                    // nil until Watch
	reconciler atomic.Pointer[reconciler.Reconciler] // nil until Start
	store      atomic.Pointer[fence.IdentityLoader]  // nil until Start
	// refusedAt is when the others began to refuse this node; nil unless they do.
	refusedAt atomic.Pointer[time.Time]

	ctx     context.Context // context of the background loops
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Open returns once the directory belongs to a cluster: its previous one, that of its peers, or one
// that it bootstraps with them, and all members have recorded feature.Oldest. It waits for the
// peers until ctx ends.
func Open(ctx context.Context, o Options) (_ *Member, err error) {
	m := &Member{options: o, newDisk: o.Directory.Identity().Cluster == ""}
	if m.Secret, err = admin.OpenSecret(o.Directory, o.Log); err != nil {
		return nil, err
	}
	if m.Members, err = openRoster(o, m.changed, m.wake); err != nil {
		return nil, err
	}
	if m.failover, err = openFailover(o.Directory, m.Members.List, o.Log); err != nil {
		return nil, err
	}
	if err := m.listen(); err != nil {
		return nil, fmt.Errorf("listen for the cluster: %w", err)
	}
	if err := m.bootstrap.Run(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: %w", err), m.Close())
	}
	m.Members.updateLocation()
	if !o.SharedStore && !m.Members.Placement().Everywhere(m.Members.List().Settled()) {
		return nil, errors.Join(errNeedsStore, m.Close())
	}
	m.ctx, m.stop = context.WithCancel(context.Background())
	return m, nil
}

// errNeedsStore refuses to keep cold objects on the disk of a node when members without a replica
// of the group could need them.
var errNeedsStore = errors.New("cluster: not every member has every group, so all members must put cold objects into the same store: " +
	"start this node with the --cold of the others")

// listen opens the transport, and answers the calls that need no open node.
func (m *Member) listen() error {
	o := &m.options
	l, err := o.Listen(o.Address)
	if err != nil {
		return err
	}
	m.Links, err = transport.New(transport.Options{
		Identity:     func() transport.PeerIdentity { return transport.PeerIdentity(m.identity()) },
		Listener:     l,
		Dial:         o.Dial,
		Admit:        m.admit,
		TLS:          o.TLS,
		Logger:       o.Log,
		CallBytes:    o.Transit / 2,
		Secret:       forward.IsSecret,
		Edges:        transport.EdgeRights{Methods: rpc.Methods(rpc.Edges), Services: rpc.Services(rpc.Edges)},
		Uncompressed: o.Uncompressed,
		HistoryBytes: o.HistoryBytes,
		ShortOfCPU:   o.ShortOfCPU,
	})
	if err != nil {
		return errors.Join(err, l.Close())
	}
	self := m.Members.self
	m.Raft = rafttransport.New(m.Links, rafttransport.Options{EntryBytes: o.Transit, Node: self, Secret: raftgroup.IsSecret})
	m.failover.connect(m.Links, m.Raft)
	m.bootstrap = &bootstrap.Bootstrap{
		Directory:  directory{o.Directory, &m.store},
		Members:    m.Members,
		Peers:      m.Links,
		Listed:     listed(o.Peers),
		Address:    cmp.Or(o.Peers[self], o.Address),
		Traits:     o.Traits(),
		Groups:     o.Groups,
		CheckStore: o.CheckStore,
		Step:       o.Step,
		Log:        o.Log,
	}
	m.Links.Handle(rpc.Hello, func(_ context.Context, _ string, hello []byte) ([]byte, error) { return m.bootstrap.Answer(hello) })
	refuseGroups(m.Links)
	m.Links.SetPeers(m.Members.addresses(m.Members.List()))
	return nil
}

// directory implements bootstrap.Directory.
type directory struct {
	*datadir.Directory
	store *atomic.Pointer[fence.IdentityLoader]
}

// Describe implements bootstrap.Directory.
func (d directory) Describe() membership.Hello {
	id, store := d.Identity(), manifest.StoreIdentity{}
	if identity := d.store.Load(); identity != nil {
		store = identity.Known()
	}
	upgrade := membership.Recorded
	if id.FeatureVersion() < feature.Oldest {
		upgrade = membership.Supported
	}
	return membership.Hello{
		Node: id.NodeID, Disk: id.Disk, Cluster: id.Cluster, Groups: id.Groups, Empty: !id.Begun,
		Upgrade: upgrade,
		Origin:  membership.Origin{Store: store.Store, Epoch: store.Epoch, Parent: store.Parent},
	}
}

func (m *Member) identity() membership.PeerIdentity {
	id := m.options.Directory.Identity()
	return membership.PeerIdentity{Cluster: id.Cluster, Node: id.NodeID, Disk: id.Disk}
}

// admit checks a peer against the member list. A node without a cluster may make calls, which it
// needs to say hello and to join.
func (m *Member) admit(peer transport.PeerIdentity, class transport.Class) error {
	err := membership.Admit(m.Members.List(), m.identity(), membership.PeerIdentity(peer))
	if errors.Is(err, membership.ErrNewcomer) && class == transport.ClassCall {
		return nil
	}
	return err
}

func (m *Member) changed(l membership.List) {
	m.Links.SetPeers(m.Members.addresses(l))
	m.options.Changed(l)
	m.wake()
}

func (m *Member) wake() {
	if r := m.Reconciler(); r != nil {
		r.Wake()
	}
}

// Connect returns what the node needs of the cluster. The caller adds the hooks of the object store
// and the change feed.
func (m *Member) Connect() *node.Cluster {
	return &node.Cluster{
		Transport:      func(group uint32) raftgroup.Transport { return m.Raft.Group(group) },
		Calls:          m.Links,
		Streams:        m.Links,
		Peers:          m.Links.PeerIDs,
		Excluded:       m.excluded,
		Replicas:       m.Members.Replicas,
		InitialVoters:  m.Members.initialVoters(),
		FeatureVersion: m.featureVersion,
		HasMemberList:  func() bool { return m.Members.listOrInitial().Version > 0 },
		Check:          m.failover.checkLogs,
		Silent:         m.failover.prepareElections().Silent,
		Count:          askCount(m.Links),
		Metadata:       AskMetadata(m.Links),
	}
}

// featureVersion returns the cluster's feature version. Open has established that all members
// support feature.Oldest, even if the member list does not say so yet.
func (m *Member) featureVersion() uint64 {
	return max(m.Members.listOrInitial().FeatureVersion(), feature.Oldest)
}

// reportPerGroup stretches the interval between reports, so that they take about 1% of a core with
// any number of groups.
const reportPerGroup = 5 * time.Millisecond

// Start answers calls for the open node and starts the control loops. reconnected is called when a
// member becomes reachable again.
func (m *Member) Start(n *node.Node, reports Reports, reconnected func()) {
	o := &m.options
	shared := m.shared(n)
	// The node stays ready for longer than it takes to detect a leader's failure, elect another and
	// learn the result.
	outage := 2*raftgroup.TimersFor(o.Directory.Identity().Groups).Heartbeat + 2*detector.Timeout
	groups := replicas{node: n}
	groups.censuses = newCensuses(groups.counted, n.Now, o.Log)
	r := reconciler.New(reconciler.Options{
		Self:         m.Members.self,
		Members:      shared,
		Groups:       groups,
		Peers:        reporters{m.Links},
		First:        m.Members.initialList(),
		Traits:       o.Traits,
		Directory:    o.Directory,
		ReplaceAfter: o.ReplaceAfter,
		Cold:         reports.Cold,
		Bill:         reports.Bill,
		Volume:       reports.Volume,
		Health:       reports.Health,
		Wanted:       reports.Wanted,
		Probation:    m.watchdog,
		PerNode:      o.PerNode,
		PerGroup:     reportPerGroup,
		Outage:       outage,
		Log:          o.Log,
		Violations:   o.Violations,
	})
	m.reconciler.Store(r)
	m.store.Store(n.Cold().Identity)
	m.followBudgets(n)

	m.Links.Handle(rpc.Join, func(ctx context.Context, _ string, hello []byte) ([]byte, error) {
		return m.bootstrap.AnswerJoin(ctx, hello, shared.Update)
	})
	serveReconciler(m.Links, r)
	serveNode(m.Links, n, o.EdgeKeys, quota.NewQueue(o.Transit/2), o.Tracer)

	m.Go(r.Run)
	m.Go(groups.censuses.run)
	m.Go(m.watchRefusals)
	m.Go(n.Cold().Identity.Learn)
	m.Go(func(ctx context.Context) { shared.Follow(ctx, o.Log) })
	m.Go(func(ctx context.Context) { m.Secret.Learn(ctx, n.ClusterMetadata(admin.RecordKey)) })
	m.Go(func(ctx context.Context) { m.failover.run(ctx, n, reconnected, o.Fail) })
}

// shared returns the replicated member list and placement.
func (m *Member) shared(n *node.Node) memberlist.Replicated {
	return memberlist.Replicated{
		Store: m.Members.Store, Members: n.ClusterMetadata(membership.RecordKey), Placements: n.ClusterMetadata(placement.RecordKey),
	}
}

// Go runs a loop until Stop.
func (m *Member) Go(loop func(context.Context)) { m.running.Go(func() { loop(m.ctx) }) }

// Await returns once the node knows the member list and the admin secret.
func (m *Member) Await(ctx context.Context) error {
	return errors.Join(m.Members.Await(ctx), m.Secret.Await(ctx))
}

// AwaitVoting returns once the node counts towards the quorums of its groups.
func (m *Member) AwaitVoting(ctx context.Context) error {
	return m.Reconciler().AwaitVoting(ctx, m.newDisk, m.options.Step)
}

// Reconciler returns nil until Start.
func (m *Member) Reconciler() *reconciler.Reconciler { return m.reconciler.Load() }

// Status describes the cluster as of the last round of reports. It is zero before the first.
func (m *Member) Status() placement.Status {
	if r := m.Reconciler(); r != nil {
		return r.Status()
	}
	return placement.Status{}
}

// stepDownTimeout bounds StepDown. It takes a fraction of a second, unless the other members are
// stopping too, or are behind.
const stepDownTimeout = 3 * time.Second

// StepDown transfers this node's leaderships to other members, and waits for the replicas on which
// its groups will depend.
func (m *Member) StepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	if err := m.Reconciler().StepDown(ctx); err != nil && !errors.Is(err, reconciler.ErrNoCandidate) {
		m.options.Log.Warn("cluster: leaderships are left to an election", "error", err)
		return
	}
	if err := m.Reconciler().Linger(ctx); err != nil {
		m.options.Log.Warn("cluster: stopping although another member has not caught up", "error", err)
	}
}

// Stop stops all loops and waits for them.
func (m *Member) Stop() {
	m.stop()
	m.running.Wait()
}

// Close closes the connections.
func (m *Member) Close() error { return errors.Join(m.Links.Close(), m.Raft.Close()) }
