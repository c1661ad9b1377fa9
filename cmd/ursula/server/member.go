package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/cluster"
	"ursula/control/health/watchdog"
	"ursula/control/history"
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/repairs"
	"ursula/control/scrub"
	"ursula/control/stores"
	"ursula/core/base/feature"
	"ursula/core/base/rpc"
	"ursula/core/cold/heartbeat"
	"ursula/core/httpapi/control"
	"ursula/core/node"
	"ursula/core/node/buckets"
	"ursula/core/node/datadir"
	"ursula/core/replication/group"
	"ursula/infra/natsd"
)

// member is the role of a node in a cluster.
type member struct {
	*storage
	*cluster.Member // nil until joinCluster
	id              string
	bus             atomic.Pointer[natsd.Node] // nil until there is one
	tuneBus         func(*natsd.Options)       // nil except in tests
}

func (m *member) routeAdmin(mux *http.ServeMux) {
	m.handle(mux, &m.routes.cluster, "/v1/")
	m.routeStores(mux)
}

func (m *member) start(ctx context.Context) error {
	options, err := m.prepareNode()
	if err != nil {
		return err
	}
	if err := m.joinCluster(ctx, &options); err != nil {
		return err
	}
	if err := m.openNode(ctx, options); err != nil {
		return err
	}
	m.startWatchdog(func(o watchdog.Options) *watchdog.Watchdog { return m.Watch(m.node, o) })
	m.node.Cold().Heartbeat.Serve(m.Links)
	if backups := m.node.Cold().Backups; backups != nil {
		backups.Join(m.Links, m.Links, m.Links.PeerIDs)
	}
	m.startStores(&scrub.Cluster{Members: m.Members.List, Record: m.node.ClusterMetadata(scrub.RecordKey), Links: m.Links}, m.Status)
	repairing := m.startRepairs(&repairs.Peers{Status: m.Status, Member: admin.RepairMembers(m.Links.Dialer(rpc.ServiceRepairs), m.Secret.Get)})
	m.ports().Internal(m.Links.Service(rpc.ServiceRepairs), m.state.UntilClosing(admin.NewRepairMember(repairing, m.Secret.Get, m.log)))
	if err := m.startLoops(); err != nil {
		return err
	}
	return m.startSubscriptions(cluster.HandOver(m.Links, m.node.ReplicaSet().LeaderOfHome), func() { cluster.ServeHandOver(m.Links, m.subscriptions) })
}

// joinCluster waits until the data directory belongs to a cluster, and completes the node's
// options.
func (m *member) joinCluster(ctx context.Context, o *node.Options) (err error) {
	c := &m.config
	if err := datadir.RefuseDrill(o.FS, c.Data); err != nil {
		return err
	}
	o.Directory, err = node.Claim(datadir.Options{
		FS:     o.FS,
		Dir:    c.Data,
		NodeID: c.Cluster.NodeID,
		Engine: c.Engine,
		Groups: c.Groups,
		Logger: m.log,

		DeferMigration: true,
	})
	if err != nil {
		return err
	}
	traits := func() membership.Traits {
		return membership.Traits{
			Zone:           c.Cluster.Zone,
			Store:          m.stores.SharedURL(),
			Replicas:       c.Cluster.Replicas,
			Splits:         true,
			Extensions:     true,
			Settings:       true,
			FeatureVersion: cmp.Or(m.env.FeatureVersion, feature.Newest),
			Budget:         m.memberBudget(),
		}
	}
	m.Member, err = cluster.Open(ctx, cluster.Options{
		Directory:    o.Directory,
		Address:      c.Cluster.Listen,
		Peers:        c.Cluster.Peers.Addresses(),
		Groups:       cmp.Or(c.Groups, datadir.DefaultGroups()),
		Listen:       m.env.Listen,
		Dial:         m.env.Dial,
		TLS:          tlsFiles(c.Cluster.TLS),
		PerNode:      m.env.GroupsPerNode,
		Transit:      m.budgets.Transit,
		Traits:       traits,
		SharedStore:  c.Cold.Store.Shared(),
		ReplaceAfter: c.Cluster.ReplaceAfter,
		EdgeKeys:     []string{scrub.RecordKey},
		Changed:      m.setBusPeers,
		Step:         m.state.At,
		Fail:         m.fail,
		Tracer:       m.telemetry.Tracer(),
		Log:          m.log,
		Violations:   m.violations,
		Uncompressed: c.Compress == config.CompressOff,
		HistoryBytes: m.budgets.Histories,
		ShortOfCPU:   m.env.ShortOfCPU,
		CheckStore:   m.stores.CheckUnclaimed,
	})
	if err != nil {
		return errors.Join(err, o.Directory.Close())
	}
	m.onStop(stopMemberLoops, m.stopLoops)
	m.stops[stopLinks] = m.closeLinks
	m.monitorLinks(m.Links)
	m.secret, o.Cluster = m.Secret, m.Connect()
	suspended := func() bool { return m.Health().Suspended }
	m.stores.Join(stores.Cluster{Self: c.Cluster.NodeID, Members: m.Members, Links: m.Links, Status: m.Status, Suspended: suspended})
	o.Cluster.Flushed, o.Cluster.Statuses = m.stores.Peers.Flushed, heartbeat.Asker(m.Links)
	o.Cluster.Tails = m.sendTails
	return nil
}

// startLoops starts the member's loops and its admin API, once its node is open.
func (m *member) startLoops() error {
	reports := m.reports()
	reports.Cold = m.stores.Peers.Report
	m.Start(m.node, reports, m.stores.Peers.Mirror().Retry)
	if m.config.Access.Auth != config.AuthNone { // otherwise public_read has no effect
		m.Go(m.node.BucketPolicy().Confirm)
	}
	history.Call.Handle(m.Links, func(context.Context, string, rpc.None) ([]history.Sample, error) { return m.history.Samples(), nil })

	operations, o := m.Admin(m.node), m.adminOptions()
	o.Secret, o.Stop, o.Digest = m.Secret.Get, m.quit, operations.Digest
	o.Stalled, o.Damage, o.CheckCopies = m.watchdog.Unready, m.node.Cold().Damage, m.checkCopies
	o.ClusterPort = m.clusterPort()
	m.routes.cluster.Set(admin.New(operations, o))
	return m.startFeed()
}

// buildAPI serves a request about a subscription here, or forwards it to the member that drives the
// subscription.
func (m *member) buildAPI() api {
	options, proxied := m.controlOptions(), m.controlOptions()
	proxied.Proxied = true
	m.ports().Internal(m.Links.Service(rpc.ServiceControl), m.telemetry.Hop(control.New(m.subscriptions, proxied)))
	a := m.newClusterAPI(m.Links, m.controlHop(m.Links).Or(control.New(m.subscriptions, options)))
	a.console.Status = func() (placement.Status, bool) {
		status := m.Reconciler().CurrentStatus()
		status.ClusterPort = m.clusterPort()
		return status, true
	}
	return a
}

func (m *member) clusterPort() placement.PortAccess {
	switch k := m.config.Cluster; {
	case k.Open():
		return placement.PortOpen
	case tlsFiles(k.TLS) != nil:
		return placement.PortTLS
	}
	return placement.PortLoopback
}

// awaitListen does not wait for the object store: a member needs its peers for that, and holds back
// writes meanwhile.
func (m *member) awaitListen(context.Context) error { return nil }

// awaitReady returns once every group has a leader that answers, the member knows its cluster's
// members and admin secret, has checked the object store, and votes. A member that starts alone
// waits for a majority for as long as it takes.
func (m *member) awaitReady(ctx context.Context) error {
	err := m.node.Ready(ctx)
	for group.MissedLeader(err) && ctx.Err() == nil {
		err = m.node.Ready(ctx)
	}
	if err != nil {
		return err
	}
	m.state.At("waiting for the records of the cluster's members and admin secret")
	if err := m.Await(ctx); err != nil {
		return err
	}
	if err := m.checkData(ctx); err != nil {
		return err
	}
	return m.AwaitVoting(ctx)
}

func (m *member) unserved() string                  { return cmp.Or(m.watchdog.Unready(), m.Unready()) }
func (m *member) rolloutBlocked() string            { return m.Reconciler().RolloutBlocked() }
func (m *member) mayBeStale(p *buckets.Policy) bool { return p.MayBeStale() }

func (m *member) beginDrain(ctx context.Context) {
	m.storage.beginDrain(ctx)
	m.StepDown(ctx)
}

func (m *member) stopLoops() {
	m.Stop()
	if bus := m.bus.Swap(nil); bus != nil {
		bus.Close()
	}
}

func (m *member) closeLinks() (err error) {
	if m.drained {
		err = m.Links.Shutdown()
	}
	return errors.Join(err, m.Close())
}

// memberBudget returns the capacity that this member advertises to the others.
func (m *member) memberBudget() membership.Budget {
	c := &m.config
	// JSON can grow by 50% when it is stored. max-body itself only concerns this node's own
	// clients.
	write := max(m.budgets.Body, c.Limits.Body)*3/2 + 64<<10
	return membership.NewBudget(hotWatermark(c, c.Hot.RejectAt), write, m.budgets.Object)
}
