package server

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/control/admin"
	"ursula/control/placement/place"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/monitored"
	"ursula/infra/otel"
)

const (
	// Samples of the store follow --cold-interval within these bounds.
	leastAuditPause = 5 * time.Second
	mostAuditPause  = 30 * time.Second
	// maxStoreError bounds the error text in a report, in bytes.
	maxStoreError = 500
)

// healthMonitor finds out what is wrong with the server's object store and certificates.
type healthMonitor struct {
	server  *Server
	store   *monitored.Store // the present store; nil if there is none
	auditor audit.Auditor
	lag     atomic.Pointer[storeLag] // nil without checkpoints, and until start

	stop    context.CancelFunc
	running sync.WaitGroup
}

// watch returns the store with its calls observed. The first store that is opened is the present
// one; former ones are returned as they are.
func (m *healthMonitor) watch(store objstore.Conditional) objstore.Conditional {
	if m.store != nil {
		return store
	}
	m.store = monitored.New(store, monitored.Options{NotFound: m.auditor.NotFound, Conflict: m.auditor.Conflict})
	return m.store
}

// start begins the background work, once the node is open.
func (m *healthMonitor) start() {
	if m.store == nil {
		return
	}
	s := m.server
	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	probes := monitored.Probes{Wanted: m.proofWanted, Writable: m.writable, ReadKey: "identity.json"}
	m.running.Go(func() { m.store.Probe(ctx, probes) })
	if s.edge != nil {
		return
	}
	audited := s.node.Audited()
	audited.Every, audited.Log = min(max(s.config.Cold.Interval, leastAuditPause), mostAuditPause), s.log
	var lag *storeLag
	if audited.Roots != nil {
		lag = newStoreLag(s.node, s.config.Cold.Interval, m.clusterStatus)
	}
	file := &healthFile{directory: s.node.Directory(), lag: lag, auditor: &m.auditor, log: s.log}
	file.load()
	m.lag.Store(lag)
	m.running.Go(func() { m.auditor.Run(ctx, audited) })
	m.running.Go(func() { file.run(ctx) })
	// The node closes its stores after its final checkpoint, while it still holds the directory.
	s.stores.closers = append(s.stores.closers, file.save)
}

// close stops the background work. It comes before the end of the node.
func (m *healthMonitor) close() {
	if m.stop != nil {
		m.stop()
		m.running.Wait()
	}
}

// writable reports whether the store is this server's to write to.
func (m *healthMonitor) writable() bool {
	claim := m.server.stores.claim
	return m.server.edge == nil && (claim == nil || claim.Own())
}

func (m *healthMonitor) proofWanted() bool {
	return m.server.config.Cold.Store.Shared() && m.clusterStatus().WantsProof()
}

// clusterStatus is the last view of a member; it is empty on other servers.
func (m *healthMonitor) clusterStatus() place.Status {
	if c := m.server.cluster; c != nil && c.Reconciler() != nil {
		return c.Reconciler().Status()
	}
	return place.Status{}
}

// health describes the server now. It waits for neither the store nor other members.
func (m *healthMonitor) health() place.Health {
	h := place.Health{Store: place.StoreOK, Certificate: m.server.urgentCertificate(time.Now())}
	if m.store != nil {
		describeStore(&h, m.store.Status())
	}
	if lag := m.lag.Load(); lag != nil {
		h.Lag, h.LagLimit = int64(lag.age(m.server.now()).Seconds()), int64(lag.limit.Seconds())
	}
	if lost := m.auditor.Objects(); len(lost) > 0 {
		h.MissingObjects = place.Damage{Count: int64(len(lost)), First: lost[0].Key}
	}
	if c := m.server.cluster; c != nil && c.objects.mirror.Load() != nil && !c.shares() {
		h.MissingObjects.Count = max(h.MissingObjects.Count, c.objects.mirror.Load().Stats().Lost)
	}
	if groups := m.auditor.Roots(); len(groups) > 0 {
		h.DamagedRoots = place.Damage{Count: int64(len(groups)), First: coldobject.Prefix(groups[0]) + "root.json"}
	}
	return h
}

func describeStore(h *place.Health, s monitored.Status) {
	switch {
	case s.Failure != nil:
		text := s.Failure.Error()
		h.Store, h.FailingSince = place.StoreFailing, s.Since.UTC().Truncate(time.Second)
		h.StoreError = strings.ToValidUTF8(text[:min(len(text), maxStoreError)], "")
	case s.Recovering:
		h.Store = place.StoreRecovering
	case s.Verified:
		h.Store = place.StoreVerified
	}
}

// metrics translates health.
func (m *healthMonitor) metrics() otel.Health {
	h := m.health()
	told := otel.Health{
		Problems: int64(len(admin.HealthProblems(h))), Lag: h.Lag, LagLimit: h.LagLimit,
		MissingObjects: h.MissingObjects.Count, DamagedRoots: h.DamagedRoots.Count,
		CertificateRemaining: otel.Absent,
	}
	if expires := h.Certificate.Expires; !expires.IsZero() {
		told.CertificateRemaining = expires.Unix() - time.Now().Unix()
	}
	if h.Store == place.StoreFailing {
		told.StoreFailing = 1
	}
	if h.Certificate.Expiring {
		told.CertificateExpiring = 1
	}
	return told
}
