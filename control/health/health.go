// Package health monitors a server's object store, files, certificates and free disk space. Reports
// never wait for the store or for other members.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/control/stores"
	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/observed"
	"ursula/infra/otel"
)

const (
	// The time between audits of the store is --cold-interval, clamped to these bounds.
	minAuditPause = 5 * time.Second
	maxAuditPause = 30 * time.Second
	// maxStoreError bounds the error text in a report, in bytes.
	maxStoreError = 500
)

// Options configure a Monitor.
type Options struct {
	Stores *stores.Manager // open
	Node   *Node           // nil at an edge

	// Status returns a member's latest view of its cluster. It is zero on other servers.
	Status func() placement.Status
	// Certificate returns the certificate that needs attention first.
	Certificate func(now time.Time) placement.Certificate
	// UnusableFiles names the files and secrets that could prevent a restart. It must not block.
	UnusableFiles func() []string
	Now           func() time.Time
	Log           *slog.Logger
}

// Node is what a Monitor watches on a server that has replicas.
type Node struct {
	Replicas  Replicas
	Leaders   Leaders
	Directory Directory
	Health    func() placement.Health // returns the health as the watchdog sees it
	Audit     audit.Options           // audit options, without Every and Log
	// Obstacles returns the documents in the store that would stop the next start; optional.
	Obstacles func() []string
	Interval  time.Duration // time between checkpoints

	AutomaticBackups func() int64  // counts automatic backups in groups that the node leads
	OverdueCause     func() string // see cold.Flusher
	HeartbeatFailing func() bool   // see heartbeat.Reporter.Failing

	Backups func() placement.BackupSchedule // describes scheduled backups; optional
}

// Monitor reports the health of one server. Its methods may be called concurrently.
type Monitor struct {
	options Options
	lag     *storeLag // nil without checkpoints

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Start returns a Monitor that probes and audits the store in the background.
func Start(o Options) *Monitor {
	ctx, stop := context.WithCancel(context.Background())
	m, s, n := &Monitor{options: o, stop: stop}, o.Stores, o.Node
	if s.Monitor == nil {
		return m
	}
	m.running.Go(func() {
		s.Monitor.Probe(ctx, observed.Probes{
			Wanted:   m.needsStoreCheck,
			Writable: func() bool { return n != nil && s.Writable() },
			ReadKey:  manifest.IdentityKey,
		})
	})
	if n == nil {
		return m
	}
	audited := n.Audit
	audited.Every, audited.Log = min(max(n.Interval, minAuditPause), maxAuditPause), o.Log
	if s.Peers != nil && !s.Location().Shared() {
		audited.Own = s.Monitor
	}
	if audited.Roots != nil {
		m.lag = &storeLag{replicas: n.Replicas, leaders: n.Leaders, store: s, limit: max(lagIntervals*n.Interval, minLagLimit), status: o.Status}
	}
	file := &healthFile{directory: n.Directory, lag: m.lag, report: s.Auditor.Report, log: o.Log}
	file.load()
	m.running.Go(func() { s.Auditor.Run(ctx, audited) })
	m.running.Go(func() { file.run(ctx) })
	s.OnClose(file.save)
	return m
}

// Close stops the background work. Call it before the node is closed.
func (m *Monitor) Close() {
	m.stop()
	m.running.Wait()
}

// Health describes the server now.
func (m *Monitor) Health() placement.Health {
	s := m.options.Stores
	var h placement.Health
	if n := m.options.Node; n != nil {
		h = n.Health()
		h.AutomaticBackups, h.HeartbeatFailing = n.AutomaticBackups(), n.HeartbeatFailing()
		h.DeletionsOverdue = shortened(n.OverdueCause())
		if n.Backups != nil {
			h.Backups = n.Backups()
			h.Backups.Absent = shortened(h.Backups.Absent)
		}
	}
	h.Store, h.Certificate = placement.StoreOK, m.options.Certificate(time.Now())
	h.UnusableFiles = strings.Join(slices.Concat(m.options.UnusableFiles(), m.obstacles()), "; ")
	if s.Monitor != nil {
		m.describeStore(&h, s.Monitor.Status())
		describeUnreadable(&h, s.Monitor.Unreadable())
	}
	if m.lag != nil {
		h.Lag, h.LagLimit = int64(m.lag.age(m.options.Now()).Seconds()), int64(m.lag.limit.Seconds())
	}
	h.SuspectedObjects = int64(s.Auditor.Suspects())
	if lost := s.Auditor.Objects(); len(lost) > 0 {
		h.MissingObjects = placement.Damage{Count: int64(len(lost)), First: lost[0].Key}
	}
	if s.Peers != nil && !s.Peers.Shares() {
		h.MissingObjects.Count = max(h.MissingObjects.Count, int64(s.Peers.Mirror().Stats().Lost))
	}
	if groups := s.Auditor.Roots(); len(groups) > 0 {
		h.DamagedRoots = placement.Damage{Count: int64(len(groups)), First: manifest.RootKey(groups[0])}
	}
	return h
}

// obstacles describes the documents in the store that would stop the next start, in at most one
// element.
func (m *Monitor) obstacles() []string {
	n := m.options.Node
	if n == nil || n.Obstacles == nil {
		return nil
	}
	switch keys := n.Obstacles(); len(keys) {
	case 0:
		return nil
	case 1:
		return []string{keys[0] + " in the object store"}
	default:
		return []string{fmt.Sprintf("%s and %d more in the object store", keys[0], len(keys)-1)}
	}
}

// needsStoreCheck reports whether some leader's store fails, so that its groups need a member whose
// store works.
func (m *Monitor) needsStoreCheck() bool {
	return m.options.Stores.Location().Shared() && m.options.Status().NeedsStoreCheck()
}

func (m *Monitor) describeStore(h *placement.Health, s observed.Status) {
	switch {
	case s.Failure != nil:
		h.Store, h.FailingSince = placement.StoreFailing, s.Since.UTC().Truncate(time.Second)
		h.StoreError = shortened(s.Failure.Error())
	case s.Recovering && (!s.Verified || !m.needsStoreCheck()):
		// A long probation must not keep the node from taking over.
		h.Store = placement.StoreRecovering
	case s.Verified:
		h.Store = placement.StoreVerified
	}
}

// shortened cuts a text to maxStoreError bytes.
func shortened(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxStoreError)], "")
}

func describeUnreadable(h *placement.Health, objects []observed.Unreadable) {
	for _, o := range objects {
		d := &h.RefusedObjects
		if errors.Is(o.Err, objstore.ErrArchived) {
			d = &h.ArchivedObjects
		}
		d.Count, d.First = d.Count+1, cmp.Or(d.First, o.Key)
	}
}

// Metrics returns Health as metrics.
func (m *Monitor) Metrics() otel.Health {
	h := m.Health()
	metrics := otel.Health{
		Problems: int64(len(admin.HealthProblems(h))), Lag: h.Lag, LagLimit: h.LagLimit,
		MissingObjects: h.MissingObjects.Count, DamagedRoots: h.DamagedRoots.Count,
		CertificateRemaining: otel.Absent,
	}
	if expires := h.Certificate.Expires; !expires.IsZero() {
		metrics.CertificateRemaining = expires.Unix() - time.Now().Unix()
	}
	if h.Store == placement.StoreFailing {
		metrics.StoreFailing = 1
	}
	for _, flag := range h.Flags() {
		metrics.Conditions = append(metrics.Conditions, otel.Condition(flag))
	}
	if seconds := h.Backups.Interval; seconds != 0 {
		metrics.BackupAgeLimit = int64(backup.Schedule{Interval: time.Duration(seconds) * time.Second}.MaxAge().Seconds())
	}
	if h.Backups.Overdue {
		metrics.BackupOverdue = 1
	}
	if h.UnusableFiles != "" {
		metrics.FilesUnusable = 1
	}
	if h.Certificate.Expiring {
		metrics.CertificateExpiring = 1
	}
	return metrics
}
