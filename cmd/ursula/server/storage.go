package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/control/cluster"
	"ursula/control/health"
	"ursula/control/health/watchdog"
	"ursula/control/placement"
	"ursula/control/repairs"
	"ursula/control/scrub"
	"ursula/control/stores"
	"ursula/core/base/dirty"
	"ursula/core/base/pacer"
	"ursula/core/base/shellquote"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/httpapi/control"
	"ursula/core/httpapi/ports"
	"ursula/core/node"
	"ursula/core/storage/vfs/shrinkfs"
	"ursula/core/subscription"
	"ursula/core/subscription/webhook"
	"ursula/infra/credentials/jwt"
)

// storage holds the parts of a server with a data directory. A standalone node and a member start
// them in the same order: prepareNode, openNode, startWatchdog, startStores, startRepairs,
// startSubscriptions.
type storage struct {
	*Server
	pacer         *pacer.Pacer
	watchdog      *watchdog.Watchdog
	secret        *admin.Secret // the cluster's, or a standalone node's own
	subscriptions *subscription.Manager
	// reload holds a token when subscriptions must be reloaded.
	reload chan struct{}
	// routes are served on the admin port.
	routes struct{ cluster, backups, scrub, repair, former ports.Late }

	repairs atomic.Pointer[repairs.Router] // nil until startRepairs
}

func newStorage(s *Server) *storage { return &storage{Server: s, reload: make(chan struct{}, 1)} }

func (s *storage) routeStores(mux *http.ServeMux) {
	s.handle(mux, &s.routes.scrub, "/v1/scrub")
	s.handle(mux, &s.routes.repair, "/v1/repair/")
	s.handle(mux, &s.routes.backups, "/v1/backups", "/v1/backups/")
	s.handle(mux, &s.routes.former, "/v1/node/former-stores", "/v1/node/former-stores/")
}

// prepareNode returns the options for openNode, and creates the parts that they refer to.
func (s *storage) prepareNode() (node.Options, error) {
	followDisk := s.config.Limits.Streams == 0
	shards, err := s.fitVolume()
	if err != nil {
		return node.Options{}, err
	}
	s.pacer = pacer.New(s.config.SegmentBytes)
	s.onStop(stopPacing, func() { s.pacer.Hurry() })
	files := shrinkfs.New(s.disk, s.pacer)
	s.createStores(files, s.pacer, s.env.OpenStore)
	o := s.nodeOptions()
	o.FS, o.FreeRemoved, o.Pacer, o.Shards, o.Led = files, files.FreeRemoved, s.pacer, shards, s.requestReload
	o.StreamsFollowDisk = followDisk
	return o, nil
}

func (s *storage) openNode(ctx context.Context, o node.Options) (err error) {
	if s.node, err = node.Open(ctx, o); err != nil {
		return err
	}
	s.stops[stopNode] = s.closeNode
	if s.config.Backups.Interval != 0 && s.node.Cold().Backups == nil {
		return fmt.Errorf("backup-interval: %w", manifest.ErrNone)
	}
	if s.config.Drill && s.node.Durable() {
		if err := s.node.Directory().RecordDrill(); err != nil {
			return err
		}
	}
	if s.node.Drill() {
		s.log.Warn(admin.DrillWarning)
	}
	if s.env.Opened != nil {
		s.env.Opened(s.node)
	}
	if s.env.FreeMemory != nil {
		s.env.FreeMemory() // the journal was read a whole segment at a time
	}
	return nil
}

func (s *storage) startWatchdog(start func(watchdog.Options) *watchdog.Watchdog) {
	o := watchdog.Options{
		Disk:  s.disk,
		Probe: func() error { return nil },
		Log:   s.log,
		Space: func() (placement.Volume, string) {
			return health.Volume(s.env.FS, s.config.Data), s.node.Host().Pressure()
		},
	}
	if s.node.Durable() {
		o.Probe = s.node.Directory().Probe
	}
	s.watchdog = start(o)
	s.onStop(stopWatchdog, s.watchdog.Close)
}

// startStores starts store migration, health monitoring, scheduled backups and scrubs on an open
// node, and their admin API. peers may be nil.
func (s *storage) startStores(peers *scrub.Cluster, status func() placement.Status) {
	n, parts, groups := s.node, s.node.Cold(), s.node.ReplicaSet()
	catalog := node.Catalog{Groups: groups}
	s.stores.Start(stores.Node{
		Catalog:     catalog,
		CatchUp:     catalog.CatchUp,
		Leads:       groups.Leads,
		Groups:      n.Groups,
		Identity:    parts.Identity.Read,
		Lineage:     parts.Groups.Lineage,
		KeepsBackup: parts.Backups.Keeps,
		Damage:      parts.Damage,
		Needs:       catalog.Needs,
		Size:        catalog.Size,
	})
	audited := parts.Audit
	audited.Self = s.config.Cluster.NodeID
	s.startMonitor(&health.Node{
		Replicas:         n.Host(),
		Leaders:          groups,
		Directory:        n.Directory(),
		Health:           s.watchdog.Health,
		Audit:            audited,
		Obstacles:        parts.Obstacles,
		Interval:         s.config.Cold.Interval,
		AutomaticBackups: parts.AutomaticBackups,
		Backups:          s.startBackups(status),
		OverdueCause:     parts.OverdueCause,
		HeartbeatFailing: parts.Heartbeat.Failing,
	}, status)
	scrubs := scrub.Start(scrub.Options{
		Self:     s.config.Cluster.NodeID,
		Scrubber: node.NewScrubber(n),
		Groups:   n.Groups,
		Stores:   s.stores,
		Cluster:  peers,
	})
	s.onStop(stopScrub, scrubs.Close)

	s.routes.scrub.Set(admin.NewScrub(scrubs, s.secret.Get, s.log))
	s.routes.former.Set(admin.NewFormerStores(s.stores, s.secret.Get, s.log))
	if parts.Backups != nil {
		s.routes.backups.Set(admin.NewBackups(parts.Backups, s.secret.Get, s.log))
	} else {
		s.routes.backups.Set(refuse(http.StatusConflict, "no-manifest", manifest.ErrNone.Error()))
	}
}

// startRepairs serves the steps of repairs, and returns this node's part of them. It follows
// startStores. peers may be nil.
func (s *storage) startRepairs(peers *repairs.Peers) admin.RepairMember {
	parts, groups := s.node.Cold(), s.node.ReplicaSet()
	own := parts.Repair
	if parts.Backups != nil {
		own.Documents = s.stores.Claimable()
	}
	local := repairs.NewMember(s.config.Cluster.NodeID, s.node.Directory().Identity(), own, s.stores)
	router := repairs.NewRouter(local, groups, peers)
	s.repairs.Store(router)
	s.routes.repair.Set(admin.NewRepair(router, s.secret.Get, s.log))
	return local
}

// checkCopies implements admin.Options.CheckCopies.
func (s *storage) checkCopies(ctx context.Context, c repair.Check) ([]repair.Checked, error) {
	router := s.repairs.Load()
	if router == nil {
		return nil, errors.New("the node is starting")
	}
	return router.Check(ctx, c)
}

// fitVolume reduces the configured sizes if the data directory's volume is small, and settles the
// least default of --max-streams. It returns the number of journal shards, or 0 to leave that to
// the node.
func (s *storage) fitVolume() (shards int, err error) {
	c, env, b := &s.config, &s.env, &s.budgets
	if c.Engine != node.RaftWAL {
		c.Limits.Streams = cmp.Or(c.Limits.Streams, min(health.DefaultMaxStreams(0), int(b.Streams)))
		return 0, nil
	}
	shards = min(cmp.Or(c.JournalShards, env.Shards), int(b.Shards))
	fitted, err := health.FitVolume(env.FS, c.Data, health.Sizes{SegmentBytes: c.SegmentBytes, HotBytes: c.Hot.Bytes, Shards: shards})
	if err != nil {
		return 0, err
	}
	if fitted.Shards < c.JournalShards {
		s.log.Warn("journal-shards is lower than configured, because the memory or the volume is small", "journal_shards", fitted.Shards)
	}
	if fitted.SegmentBytes != c.SegmentBytes || fitted.HotBytes != c.Hot.Bytes {
		s.log.Info("segment-bytes and hot-bytes are smaller than configured, because the volume is small",
			"volume_mib", health.Volume(env.FS, c.Data).Size>>20, "segment_bytes", fitted.SegmentBytes, "hot_bytes", fitted.HotBytes)
	}
	c.SegmentBytes, c.Hot.Bytes = fitted.SegmentBytes, fitted.HotBytes
	c.Limits.Streams = cmp.Or(c.Limits.Streams, health.DefaultMaxStreams(health.Volume(env.FS, c.Data).Size))
	return fitted.Shards, nil
}

func (s *storage) reports() cluster.Reports {
	return cluster.Reports{Bill: s.stores.Bill, Health: s.reportedHealth, Volume: s.watchdog.Volume, Wanted: s.env.Wanted}
}

// reportedHealth tells of a stop from the signal on, so that nobody counts on this node's vote
// during the drain delay.
func (s *storage) reportedHealth() placement.Health {
	h := s.monitor.Health()
	if s.state.Stopping() {
		h.Unfit = placement.Stopping
	}
	return h
}

func (s *storage) beginDrain(context.Context)            { s.pacer.Hurry() } // pacing never resumes
func (s *storage) keyDirectory() jwt.Directory           { return s.node.Directory() }
func (s *storage) keepsReaders(context.Context) bool     { return false }
func (s *storage) currentSecret() string                 { return s.secret.Get() }
func (s *storage) subscriptionStats() subscription.Stats { return s.subscriptions.Stats() }

// checkData runs once the node has replayed its logs. It warns of each budget that the data
// exceeds, leaves the subscriptions room to grow, and waits for the comparison with the object
// store. A newly configured store first has to answer, or fail to.
func (s *storage) checkData(ctx context.Context) error {
	held := s.node.SubscriptionMemory()
	s.subscriptions.Inherit(held)
	subscriptions := node.BudgetUse{Name: "bytes of subscriptions", Used: held, Limit: subscription.RequestShare(s.budgets.Subscriptions)}
	for _, use := range append(s.node.BudgetUses(), subscriptions) {
		if use.Limit > 0 && use.Used > use.Limit {
			s.log.Warn("the data exceeds a budget, so the node may refuse more", "budget", use.Name, "used", use.Used, "limit", use.Limit)
		}
	}
	s.stores.AwaitNewStore(ctx, s.state.At)
	return s.awaitStore(ctx)
}

// awaitStore waits until the data directory has been compared with the object store. It returns nil
// if ctx is canceled first.
func (s *storage) awaitStore(ctx context.Context) error {
	s.state.At("comparing the data directory with the object store")
	if err := s.node.Cold().Admission.Wait(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

// reloadPause is the delay before a failed reload of the subscriptions is retried.
const reloadPause = time.Second

// startSubscriptions drives the subscriptions of the groups that this node leads. For handOver, see
// subscription.Options. It calls opened before the first reload.
func (s *storage) startSubscriptions(handOver func(context.Context, string) error, opened func()) (err error) {
	webhooks := webhook.NewClient(webhook.Policy{AllowLoopback: s.config.AllowLoopbackWebhooks}, nil, s.env.Dial)
	s.onStop(stopWebhooks, webhooks.Close)
	s.subscriptions, err = subscription.Open(s.node.Metadata(), s.node.Streams(), subscription.Options{
		Sender:   webhooks,
		Now:      s.node.Now,
		HandOver: handOver,
		Feed:     s.feed,
		Log:      s.log,
		Rebase:   control.Rebase(s.config.PublicURL),
		Paused:   s.node.Drill(),
		Limits:   subscription.Limits{Deliveries: webhooksWithin(s.env.OpenFiles), Memory: s.budgets.Subscriptions, Work: s.budgets.SubscriptionWork},
	})
	if err != nil {
		return fmt.Errorf("open subscriptions: %w", err)
	}
	s.onStop(stopSubscriptions, s.subscriptions.Close)
	opened()
	s.requestReload()
	s.goUntil(stopSubscriptionReloads, s.reloadSubscriptions)
	return nil
}

// requestReload implements node.Options.Led. It may be called before startSubscriptions.
func (s *storage) requestReload() { dirty.Wake(s.reload) }

func (s *storage) reloadSubscriptions(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.reload:
			if err := s.subscriptions.Reload(ctx); err != nil && ctx.Err() == nil {
				s.log.Warn("cannot load subscriptions yet", "error", err)
				time.AfterFunc(reloadPause, s.requestReload)
			}
		}
	}
}

func (s *storage) greet(w io.Writer) {
	durability := "no: a restart loses everything"
	if s.node.Durable() {
		durability = "yes: every append is on disk before it is acknowledged"
	}
	server := baseURL(&s.config, s.address)
	url := server + "/v1/stream/"
	credential := ""
	if s.config.Access.Auth != config.AuthNone {
		credential = ` -H "Authorization: Bearer $TOKEN"`
	}
	fmt.Fprintf(w, `Ursula serves durable streams.

  streams  %s
  server   %s (for --server and the clients' buckets)
  admin    http://%s (/healthz /readyz /metrics)%s
  data     %s
  engine   %s, %s on %s
  synced   %s

Try it:
  curl -X PUT %s -H 'Content-Type: text/plain' -d 'Hello, stream!'%s
  curl -N %s%s

`, url, server, s.config.AdminListen, s.consoleLine(), s.config.Data, s.config.Engine,
		count(s.node.Groups(), "group"), count(s.node.Shards(), "shard"), durability,
		shellquote.Word(url+"hello"), credential, shellquote.Word(url+"hello?offset=-1&live=sse"), credential)
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
