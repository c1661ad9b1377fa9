package otel

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"ursula/core/node"
	"ursula/core/objstore/observed"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// TestReleasedMetricsComeFromTheirFields gives each field of a snapshot its own value, and checks
// which of them each released metric reports.
func TestReleasedMetricsComeFromTheirFields(t *testing.T) {
	s := numbered()
	n, f, c, h := &s.Node, &s.Node.Flush, &s.Cache, &s.Health
	get, stat, put, del, list := s.Store[observed.Get], s.Store[observed.Stat], s.Store[observed.Put], s.Store[observed.Delete], s.Store[observed.List]
	checkSeries(t, busy(t), map[string]any{
		"ursula_groups":                           n.Groups,
		"ursula_groups_leading":                   n.Leading,
		"ursula_streams":                          n.Streams,
		"ursula_streams_expired":                  n.Expired,
		"ursula_streams_cached":                   n.Cached,
		"ursula_state_memory_bytes":               n.State,
		"ursula_lists_memory_bytes":               n.Lists,
		"ursula_streams_limit":                    n.StreamLimit,
		"ursula_streams_usage_percent":            n.StreamUsage,
		"ursula_clock_jumps_total":                n.ClockJumps,
		"ursula_index_bytes":                      n.Index.Bytes,
		"ursula_index_reads_total":                n.Index.Reads,
		"ursula_index_repairs_total":              n.Repairs,
		"ursula_hot_bytes":                        n.Hot,
		"ursula_hot_limit_bytes":                  s.HotLimit,
		"ursula_unflushed_bytes":                  n.Pending,
		"ursula_evicted_bytes_total":              f.EvictedBytes,
		"ursula_connections":                      s.Connections.Open,
		"ursula_connections_limit":                s.ConnectionLimit,
		"ursula_connections_evicted_total":        s.Connections.Evicted,
		"ursula_connections_refused_total":        s.Connections.Refused,
		"ursula_access_refused_total":             s.AccessRefused,
		"ursula_subscriptions":                    s.Subscriptions.Driven,
		"ursula_subscriptions_failed":             s.Subscriptions.Failed,
		"ursula_subscription_skipped_bytes_total": s.Subscriptions.Skipped,
		"ursula_live_readers":                     s.LiveReaders,
		"ursula_tail_watches":                     s.TailWatches,
		"ursula_journal_segments":                 n.Journal.Segments,
		"ursula_journal_records_total":            n.Journal.Records,
		"ursula_journal_disk_bytes":               n.JournalDisk,
		"ursula_journal_limit_bytes":              n.JournalLimit,
		"ursula_journal_live_bytes":               n.JournalLive,
		"ursula_cold_objects":                     n.Objects,
		"ursula_cold_bytes":                       n.Cold,
		"ursula_cold_damaged_total":               n.Damaged,
		"ursula_cold_moving":                      s.ObjectsToMove,
		"ursula_store_reads_total":                get.Count + stat.Count,
		"ursula_store_read_bytes_total":           get.Bytes,
		"ursula_store_puts_total":                 put.Count,
		"ursula_store_put_bytes_total":            put.Bytes,
		"ursula_store_deletes_total":              del.Count,
		"ursula_store_lists_total":                list.Count,
		"ursula_store_failures_total":             get.Failures + stat.Failures + put.Failures + del.Failures + list.Failures,
		"ursula_cold_cache_memory_bytes":          c.MemoryBytes,
		"ursula_cold_cache_disk_bytes":            c.DiskBytes,
		"ursula_cold_cache_memory_reads_total":    c.Memory.Count,
		"ursula_cold_cache_disk_reads_total":      c.Disk.Count,
		"ursula_cold_cache_misses_total":          c.Waits.Count + c.Bypassed,
		"ursula_cold_cache_read_bytes_total":      c.Memory.Bytes + c.Disk.Bytes,
		"ursula_cold_cache_hedges_total":          c.Hedges,
		"ursula_cold_cache_disk_failures_total":   c.DiskFailures,
		"ursula_flush_objects_total":              f.Objects,
		"ursula_flush_object_bytes_total":         f.ObjectBytes,
		"ursula_flush_stream_bytes_total":         f.StreamBytes,
		"ursula_flush_commit_failures_total":      f.CommitFailures,
		"ursula_compaction_objects_total":         f.Compactions,
		"ursula_compaction_stream_bytes_total":    f.CompactedBytes,
		"ursula_sweep_deleted_total":              f.Deleted,
		"ursula_sweep_orphans_total":              f.Orphans,
		"ursula_sweep_overdue":                    f.Overdue,
		"ursula_cold_missing_objects":             f.Missing,
		"ursula_backups_damaged":                  f.DamagedBackups,
		"ursula_backups_automatic":                f.AutomaticBackups,
		"ursula_backup_age_seconds":               f.BackupAge,
		"ursula_backup_overdue":                   h.BackupOverdue,
		"ursula_backup_age_limit_seconds":         h.BackupAgeLimit,
		"ursula_health_problems":                  h.Problems,
		"ursula_store_failing":                    h.StoreFailing,
		"ursula_store_lag_seconds":                h.Lag,
		"ursula_store_lag_limit_seconds":          h.LagLimit,
		"ursula_store_missing_objects":            h.MissingObjects,
		"ursula_store_damaged_roots":              h.DamagedRoots,
		"ursula_certificate_remaining_seconds":    h.CertificateRemaining,
		"ursula_certificate_expiring":             h.CertificateExpiring,
	})
}

func TestFlagsComeFromTheirFields(t *testing.T) {
	s := newServer(t, nil)
	for name, snapshot := range map[string]Snapshot{
		"ursula_ready": {Ready: true}, "ursula_store_s3": {S3: true}, "ursula_issuer_keys_missing": {KeysMissing: true},
	} {
		s.snapshot.Store(&snapshot)
		want := map[string]any{"ursula_ready": 0, "ursula_store_s3": 0, "ursula_issuer_keys_missing": 0}
		want[name] = 1
		checkSeries(t, s, want)
	}
}

// checkSeries scrapes s, and compares the named series with integers of any type.
func checkSeries(t *testing.T, s *server, want map[string]any) {
	t.Helper()
	all := seriesOf(s.scrape())
	for name, value := range want {
		if got, ok := all[name]; !ok || fmt.Sprint(int64(got)) != fmt.Sprint(value) {
			t.Errorf("%s is %v (present: %v), want %v", name, got, ok, value)
		}
	}
}

// single returns the value of a gauge or counter without labels.
func single(t *testing.T, family *dto.MetricFamily) float64 {
	t.Helper()
	if n := len(family.GetMetric()); n != 1 || len(family.Metric[0].Label) > 0 {
		t.Fatalf("%q has %d series, or labels: %v", family.GetName(), n, family.GetMetric())
	}
	if m := family.Metric[0]; m.Counter != nil {
		return m.Counter.GetValue()
	}
	return family.Metric[0].Gauge.GetValue()
}

// TestNames pins how names, units and kinds of the catalog come out.
func TestNames(t *testing.T) {
	families := busy(t).scrape()
	for _, row := range []struct {
		name string
		kind dto.MetricType
		help string
	}{
		{"ursula_streams", dto.MetricType_GAUGE, "Streams in the groups on this server."},
		{"ursula_hot_bytes", dto.MetricType_GAUGE, "Memory that holds recent bytes of streams."},
		{"ursula_evicted_bytes_total", dto.MetricType_COUNTER, "Hot bytes evicted from memory after they were flushed."},
		{"ursula_journal_records_total", dto.MetricType_COUNTER, "Records written to the journal."},
		{"ursula_journal_sync_size_bytes", dto.MetricType_HISTOGRAM, "Bytes that one sync made durable."},
		{"ursula_http_request_duration_seconds", dto.MetricType_HISTOGRAM,
			"Time from a request's headers to the end of its response, or until its connection is hijacked."},
	} {
		family := families[row.name]
		if family.GetType() != row.kind || family.GetHelp() != row.help {
			t.Errorf("%s is %v %q, want %v %q", row.name, family.GetType(), family.GetHelp(), row.kind, row.help)
		}
	}
}

// TestFiguresMove scrapes twice and changes the figures between.
func TestFiguresMove(t *testing.T) {
	s := newServer(t, func(http.ResponseWriter, *http.Request) {})
	for _, n := range []node.Stats{{Streams: 3}, {Streams: 2}} {
		streams := n.Streams
		for range 10 - streams {
			n.Journal.Records++
		}
		s.snapshot.Store(&Snapshot{Node: n})
		families := s.scrape()
		if got := single(t, families["ursula_streams"]); got != float64(streams) {
			t.Errorf("ursula_streams is %v, want %d", got, streams)
		}
		if got := single(t, families["ursula_journal_records_total"]); got != float64(10-streams) {
			t.Errorf("ursula_journal_records_total is %v, want %d", got, 10-streams)
		}
	}
}

// TestNoSnapshot scrapes a server that still recovers: it has syncs and no
// figures, and zero would be a lie.
func TestNoSnapshot(t *testing.T) {
	s := newServer(t, func(http.ResponseWriter, *http.Request) {})
	s.telemetry.Synced(512, time.Millisecond)
	families := s.scrape()
	if families["ursula_streams"] != nil {
		t.Errorf("streams are told before they are known: %v", families["ursula_streams"])
	}
	if got := families["ursula_journal_sync_duration_seconds"]; got == nil {
		t.Error("syncs are not told")
	}
}

func TestNodesAndEdgesReportSchedulingLatencyInFewBuckets(t *testing.T) {
	for _, edge := range []bool{false, true} {
		series := busyOf(t, edge).scrape()["go_sched_latencies_seconds"].GetMetric()
		if len(series) != 1 || series[0].Histogram.GetSampleCount() == 0 || len(series[0].Histogram.Bucket) > 10 {
			t.Errorf("edge: %v: %v", edge, series)
		}
	}
}

func TestBackgroundWork(t *testing.T) {
	families := busy(t).scrape()
	for name, want := range map[string]map[string]float64{
		"ursula_background_seconds_total": {"work=flush": 1.25, "work=scrub": 0},
		"ursula_background_backlog_bytes": {"work=flush": 4096, "work=scrub": 0},
	} {
		got := map[string]float64{}
		for _, m := range families[name].GetMetric() {
			got[m.Label[0].GetName()+"="+m.Label[0].GetValue()] = m.Counter.GetValue() + m.Gauge.GetValue()
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

func TestJournalSyncs(t *testing.T) {
	s := newServer(t, func(http.ResponseWriter, *http.Request) {})
	s.telemetry.Synced(4096, 130*time.Microsecond)
	s.telemetry.Synced(4097, 3*time.Second)
	families := s.scrape()
	duration := families["ursula_journal_sync_duration_seconds"].Metric[0].Histogram
	size := families["ursula_journal_sync_size_bytes"].Metric[0].Histogram
	if duration.GetSampleCount() != 2 || size.GetSampleSum() != 8193 {
		t.Errorf("%d syncs of %v bytes, want 2 of 8193", duration.GetSampleCount(), size.GetSampleSum())
	}
	if got := below(duration, 150e-6); got != 1 {
		t.Errorf("%d syncs took up to 150 us, want 1", got)
	}
	if got := below(size, 4096); got != 1 {
		t.Errorf("%d syncs had up to 4 KiB, want 1", got)
	}
}

func TestStoreRequests(t *testing.T) {
	s := newServer(t, func(http.ResponseWriter, *http.Request) {})
	s.telemetry.RecordStoreRequest("put", 20*time.Millisecond, true)
	s.telemetry.RecordStoreRequest("put", 40*time.Millisecond, true)
	s.telemetry.RecordStoreRequest("put", time.Minute, false)
	counts := map[string]uint64{}
	for _, m := range s.scrape()["ursula_store_request_duration_seconds"].Metric {
		counts[m.Label[0].GetValue()+" "+m.Label[1].GetValue()] = m.Histogram.GetSampleCount()
		if got := below(m.Histogram, 25e-3); m.Label[1].GetValue() == "done" && got != 1 {
			t.Errorf("%d puts took up to 25 ms, want 1", got)
		}
	}
	if want := map[string]uint64{"put done": 2, "put failed": 1}; !maps.Equal(counts, want) {
		t.Errorf("counted %v, want %v", counts, want)
	}
}

// below returns how many measurements were at most bound, which is a bucket's.
func below(h *dto.Histogram, bound float64) uint64 {
	for _, b := range h.Bucket {
		if b.GetUpperBound() == bound {
			return b.GetCumulativeCount()
		}
	}
	return 0
}

// TestCloseEndsScrapes proves that nobody asks for a snapshot of a server that
// is gone.
func TestCloseEndsScrapes(t *testing.T) {
	telemetry, err := Open(Options{Routes: byQuery(), Logger: discard(), Snapshot: func() (Snapshot, bool) {
		t.Error("a snapshot was taken after Close")
		return Snapshot{}, false
	}, Cluster: func() (Cluster, bool) {
		t.Error("the cluster was asked about after Close")
		return Cluster{}, false
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := telemetry.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	answer := httptest.NewRecorder()
	telemetry.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if strings.Contains(answer.Body.String(), "ursula_") {
		t.Errorf("a scrape after Close tells %s", answer.Body)
	}
}
