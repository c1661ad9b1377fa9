package otel

import (
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
)

// TestReleasedClusterMetricsComeFromTheirFields gives each field of a Cluster its own value, and
// checks which of them each released metric reports.
func TestReleasedClusterMetricsComeFromTheirFields(t *testing.T) {
	c := numberedCluster()
	n, m, p := &c.Node, &c.Mirror, &c.Peers[0]
	checkSeries(t, busy(t), map[string]any{
		"ursula_groups_leaderless":                           n.Leaderless,
		"ursula_groups_unserved":                             c.Unserved,
		"ursula_groups_moving":                               c.Moving,
		"ursula_groups_weakened":                             c.UnderReplicated,
		"ursula_groups_splitting":                            c.Splitting,
		"ursula_replica_lag":                                 c.Lag,
		"ursula_replicas_behind":                             c.Behind,
		"ursula_elections_begun_total":                       n.Elections.Begun,
		"ursula_elections_won_total":                         n.Elections.Won,
		"ursula_leader_changes_total":                        n.Elections.Changes,
		"ursula_snapshots_sent_total":                        c.Snapshots.Sent,
		"ursula_snapshots_received_total":                    c.Snapshots.Received,
		"ursula_forward_commands_total outcome=done":         n.Forward.Done,
		"ursula_forward_commands_total outcome=no_leader":    n.Forward.NoLeader,
		"ursula_forward_commands_total outcome=unknown":      n.Forward.Unknown,
		"ursula_forward_commands_total outcome=refused":      n.Forward.Refused,
		"ursula_forward_repeats_total":                       n.Forward.Repeated,
		"ursula_read_index_requests_total":                   n.ReadIndex.Requests,
		"ursula_read_index_calls_total":                      n.ReadIndex.Calls,
		"ursula_mirror_missing":                              m.Missing,
		"ursula_mirror_lost":                                 m.Lost,
		"ursula_mirror_fetched_total":                        m.Fetched,
		"ursula_mirror_failures_total":                       m.Failures,
		"ursula_tails_routes":                                c.Tails.Routes,
		"ursula_tails_sent_total":                            c.Tails.Published,
		"ursula_tails_received_total":                        c.Tails.Received,
		"ursula_tails_used_total":                            c.TailsUsed,
		"ursula_tails_dropped_total":                         c.Tails.Dropped,
		"ursula_peer_calls_total peer=2":                     p.Calls.Ended,
		"ursula_peer_call_failures_total peer=2":             p.Calls.Failed,
		"ursula_peer_calls_pending peer=2":                   p.Calls.Pending,
		"ursula_peer_up class=log,peer=2":                    1,
		"ursula_peer_up class=call,peer=2":                   0,
		"ursula_peer_received_bytes_total class=log,peer=2":  p.Links[0].BytesIn,
		"ursula_peer_received_bytes_total class=call,peer=2": p.Links[1].BytesIn,
		"ursula_peer_sent_bytes_total class=log,peer=2":      p.Links[0].BytesOut,
		"ursula_peer_sent_bytes_total class=call,peer=2":     p.Links[1].BytesOut,
	})
}

// TestEdgeMetrics expects an edge's own metrics, and none that only nodes have.
func TestEdgeMetrics(t *testing.T) {
	c, snapshot, s := numberedCluster(), numbered(), busyOf(t, true)
	checkSeries(t, s, map[string]any{
		"ursula_edge_members":                        c.Edge.Members,
		"ursula_edge_view_age_seconds":               c.Edge.ViewAge,
		"ursula_edge_hearing":                        1,
		"ursula_edge_queries_total":                  c.Node.Plans.Queries,
		"ursula_edge_query_calls_total":              c.Node.Plans.Calls,
		"ursula_edge_direct_reads_total":             c.Edge.DirectReads,
		"ursula_forward_commands_total outcome=done": c.Node.Forward.Done,
		"ursula_peer_calls_total peer=2":             c.Peers[0].Calls.Ended,
		"ursula_connections":                         snapshot.Connections.Open,
		"ursula_cold_cache_misses_total":             snapshot.Cache.Waits.Count + snapshot.Cache.Bypassed,
	})
	got := seriesOf(s.scrape())
	for _, name := range []string{"ursula_streams", "ursula_groups_leaderless", "ursula_journal_segments", "ursula_evicted_bytes_total"} {
		if _, told := got[name]; told {
			t.Errorf("an edge tells %s", name)
		}
	}
}

// seriesOf lists gauges and counters by name and labels.
func seriesOf(families map[string]*dto.MetricFamily) map[string]float64 {
	all := map[string]float64{}
	for name, family := range families {
		for _, m := range family.Metric {
			var labels []string
			for _, l := range m.Label {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			slices.Sort(labels)
			value := m.GetGauge().GetValue() + m.GetCounter().GetValue()
			all[strings.TrimSpace(name+" "+strings.Join(labels, ","))] = value
		}
	}
	return all
}

// TestANodeForItselfTellsNoCluster has none of the series of a cluster.
func TestANodeForItselfTellsNoCluster(t *testing.T) {
	s := newServer(t, nil)
	snapshot := numbered()
	s.snapshot.Store(&snapshot)
	for name := range seriesOf(s.scrape()) {
		if strings.HasPrefix(name, "ursula_peer") || strings.HasPrefix(name, "ursula_elections") {
			t.Errorf("told: %s", name)
		}
	}
}
