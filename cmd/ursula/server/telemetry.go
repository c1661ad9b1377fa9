package server

import (
	"context"

	"ursula/cmd/ursula/observe"
	"ursula/core/httpapi/access/guard"
	"ursula/infra/otel"
)

func (s *Server) openTelemetry() (err error) {
	s.telemetry, err = otel.Open(otel.Options{
		Snapshot: s.snapshot,
		Cluster:  s.clusterSnapshot,
		Edge:     s.config.Edge(),
		Routes:   observe.Routes(),
		Logger:   s.log,
		Push:     s.config.Traces.Metrics,
		PushURL:  s.config.Traces.MetricsURL,
		Traces:   observe.Traces(s.config),
	})
	if err == nil {
		s.stops[stopTelemetry] = func() error { return s.telemetry.Close(context.Background()) }
	}
	return err
}

// snapshot collects the statistics of all components, once they are open. Until then a scrape
// has only the journal's syncs, which recovery waits for.
func (s *Server) snapshot() (otel.Snapshot, bool) {
	if !s.opened.Load() {
		return otel.Snapshot{}, false
	}
	snapshot := otel.Snapshot{
		Node:          s.node.Stats(),
		Store:         s.stores.Calls.Stats(),
		Subscriptions: s.role.subscriptionStats(),
		Health:        s.monitor.Metrics(),
		Ready:         s.state.Unready() == "",
		KeysMissing:   s.degraded() != nil,
		HotLimit:      hotWatermark(&s.config, s.config.Hot.RejectAt),
		Awareness:     s.awareness.Stats(),
		Violations:    s.violations.Counts(),
		LiveReaders:   int64(s.handler.LiveReaders()),
		TailWatches:   int64(s.feed.Watches()),
		ObjectsToMove: s.stores.Remaining(),
	}
	snapshot.Heal, snapshot.ChecksumScan = s.stores.HealStats()
	if s.stores.Cache != nil {
		snapshot.Cache, snapshot.S3 = s.stores.Cache.Stats(), true
	}
	if s.env.LogDropped != nil {
		snapshot.LogDropped = s.env.LogDropped()
	}
	if g, ok := s.access.(*guard.Guard); ok {
		snapshot.AccessRefused = g.Refused()
	}
	if connections, open := s.public.Stats(); open {
		snapshot.Connections, snapshot.ConnectionLimit = connections, int64(s.maxConnections())
	}
	return snapshot, true
}

// clusterSnapshot collects the statistics that only members and edges have.
func (s *Server) clusterSnapshot() (otel.Cluster, bool) {
	if !s.opened.Load() {
		return otel.Cluster{}, false
	}
	return s.role.clusterStats()
}

func (m *member) clusterStats() (otel.Cluster, bool) {
	reconciler := m.Reconciler()
	status := reconciler.Status()
	snapshot := otel.Cluster{
		Node:            m.node.ClusterStats(),
		Peers:           m.Links.Peers(),
		Snapshots:       m.Raft.Snapshots(),
		Mirror:          m.stores.Peers.Mirror().Stats(),
		TailsUsed:       int64(m.feed.Hints()),
		Unserved:        int64(reconciler.UnservedGroups()),
		UnderReplicated: int64(status.UnderReplicated()),
		Splitting:       int64(status.Splitting()),
	}
	if self, ok := status.Member(m.id); ok {
		snapshot.Lag, snapshot.Behind = int64(self.Lag), int64(status.Behind(m.id))
	}
	for _, g := range status.Groups {
		if status.Moving(g) {
			snapshot.Moving++
		}
	}
	if len(status.Groups) == 0 { // before the first poll of the members
		snapshot.Lag, snapshot.Behind = otel.Absent, otel.Absent
		snapshot.Moving, snapshot.Splitting, snapshot.UnderReplicated = otel.Absent, otel.Absent, otel.Absent
	}
	if mirror := &snapshot.Mirror; mirror.Unseen > 0 && !m.stores.Peers.Shares() {
		mirror.Missing = max(mirror.Missing, 1)
	}
	if bus := m.bus.Load(); bus != nil {
		snapshot.Tails = bus.Stats()
	}
	return snapshot, true
}

func (e *edge) clusterStats() (otel.Cluster, bool) {
	return otel.Cluster{Node: e.node.ClusterStats(), Peers: e.Links.Peers(), Edge: otel.Edge{
		Members: int64(len(e.View.IDs())), ViewAge: int64(e.View.Age().Seconds()),
		Hearing: e.feed.Current() && e.bus.Connected(), DirectReads: int64(e.Reads.Direct()),
	}}, true
}
