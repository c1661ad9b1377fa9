package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"ursula/infra/bench"
)

const (
	// pollEvery is long, because each poll costs a node milliseconds of CPU, which show in p99.9.
	pollEvery = 3 * time.Second
	// quietFor is how long compaction and deletion must be idle to count as done. Paced work takes
	// seconds for one object.
	quietFor = 20 * time.Second
	// leastFree is the disk space at which a run ends early.
	leastFree = 8 << 30
	// leastBacklog keeps the noise of small backlogs from counting as growth.
	leastBacklog = 32 << 20

	workSeconds = "ursula_background_seconds_total"
)

// monitor polls the nodes during the second window.
type monitor struct {
	admins  []string
	dir     string
	least   time.Duration
	extend  time.Duration // how much longer the run may wait for background work to finish
	samples []sample
	notes   []string
}

// sample is one poll of all nodes.
type sample struct {
	at        time.Time
	nodes     []metrics
	snapshots int // replicas that have a Raft snapshot
}

// metrics are values by name and labels.
type metrics map[string]float64

func (s sample) sum(series string) (total float64) {
	for _, node := range s.nodes {
		total += node[series]
	}
	return total
}

// series returns the names with labels of a metric.
func (s sample) series(metric string) []string {
	found := map[string]bool{}
	for _, node := range s.nodes {
		for series := range node {
			if series == metric || strings.HasPrefix(series, metric+"{") {
				found[series] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// watch returns when the least duration has passed and all background work is done, or when the
// disk is nearly full.
func (m *monitor) watch(ctx context.Context) {
	client := &http.Client{Timeout: pollEvery, Transport: &http.Transport{DisableCompression: true}}
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for start := time.Now(); ; {
		if s, err := m.poll(client); err != nil {
			m.notes = append(m.notes, err.Error())
		} else {
			m.samples = append(m.samples, s)
		}
		var disk syscall.Statfs_t
		if syscall.Statfs(m.dir, &disk) == nil && disk.Bavail*uint64(disk.Bsize) < leastFree {
			m.notes = append(m.notes, "the run ended early, because the disk has less than 8 GiB free")
			return
		}
		if time.Since(start) >= m.least && len(m.pending()) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (m *monitor) poll(client *http.Client) (sample, error) {
	s := sample{at: time.Now()}
	for _, admin := range m.admins {
		response, err := client.Get(admin + "/metrics")
		if err != nil {
			return s, err
		}
		text, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK {
			return s, fmt.Errorf("metrics of %s: status %d, %v", admin, response.StatusCode, err)
		}
		s.nodes = append(s.nodes, parseMetrics(string(text)))
	}
	files, err := filepath.Glob(filepath.Join(m.dir, "*", "groups", "*", "*.snap"))
	s.snapshots = len(slices.CompactFunc(files, func(a, b string) bool { return filepath.Dir(a) == filepath.Dir(b) }))
	return s, err
}

func parseMetrics(text string) metrics {
	all := metrics{}
	for line := range strings.Lines(text) {
		if i := strings.LastIndexByte(line, ' '); i > 0 && strings.HasPrefix(line, "ursula_") && !strings.Contains(line, "_bucket{") {
			all[strings.Clone(line[:i])], _ = strconv.ParseFloat(strings.TrimSpace(line[i:]), 64)
		}
	}
	return all
}

// events names the background work that ended between two samples.
func events(before, after sample) (names []string) {
	if after.sum("ursula_flush_objects_total") > before.sum("ursula_flush_objects_total") {
		names = append(names, "flush")
	}
	if after.sum("ursula_compaction_objects_total") > before.sum("ursula_compaction_objects_total") {
		names = append(names, "compaction")
	}
	if after.snapshots > before.snapshots {
		names = append(names, "first snapshot")
	}
	for i, node := range after.nodes {
		if node["ursula_store_lag_seconds"] < before.nodes[i]["ursula_store_lag_seconds"] {
			names = append(names, "checkpoint")
		}
		if grown := node["ursula_journal_segments"] - before.nodes[i]["ursula_journal_segments"]; grown > 0 {
			names = append(names, "new segment")
		} else if grown < 0 {
			names = append(names, deletionOn(i))
		}
		if node["ursula_leader_changes_total"] > before.nodes[i]["ursula_leader_changes_total"] {
			names = append(names, "leader change")
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func deletionOn(node int) string { return fmt.Sprintf("segment deletion on node %d", node+1) }

// pending names the background work that has not happened or not finished yet.
func (m *monitor) pending() (names []string) {
	if len(m.admins) == 0 {
		return nil
	}
	if len(m.samples) == 0 {
		return []string{"all"}
	}
	last, seen := m.samples[len(m.samples)-1], map[string]time.Time{}
	for i, s := range m.samples[1:] {
		for _, name := range events(m.samples[i], s) {
			// The other events recur as long as the load lasts.
			if name == "compaction" || name == "first snapshot" || seen[name].IsZero() {
				seen[name] = s.at
			}
		}
	}
	wanted := []string{"flush", "checkpoint", "compaction", "first snapshot"}
	for i := range last.nodes {
		wanted = append(wanted, deletionOn(i))
	}
	for _, name := range wanted {
		if seen[name].IsZero() {
			names = append(names, name)
		} else if m.extend > 0 && last.at.Sub(seen[name]) < quietFor {
			names = append(names, "the end of "+name)
		}
	}
	if float64(last.snapshots) < last.sum("ursula_groups") {
		names = append(names, "a snapshot of each replica")
	}
	return names
}

// figures returns what the nodes did, and whether their backlogs grow.
func (m *monitor) figures() []bench.Figure {
	if len(m.admins) == 0 || len(m.samples) < 3 {
		return nil
	}
	first, last := m.samples[0], m.samples[len(m.samples)-1]
	grown := func(series string) float64 { return last.sum(series) - first.sum(series) }
	figures := []bench.Figure{
		{Name: "objects flushed", Value: grown("ursula_flush_objects_total")},
		{Name: "objects compacted", Value: grown("ursula_compaction_objects_total")},
		{Name: "replicas with a Raft snapshot", Value: float64(last.snapshots)},
		{Name: "leader changes seen", Value: grown("ursula_leader_changes_total")},
		{Name: "read from the object store", Value: grown("ursula_store_read_bytes_total"), Unit: "B"},
	}
	growth := 0.0
	for _, series := range m.backlogs() {
		peaks := m.peaks(series)
		growth = max(growth, peaks[2]/max(peaks[1], leastBacklog))
	}
	return append(figures, bench.Figure{Name: "backlog growth", Value: growth})
}

func (m *monitor) backlogs() []string {
	last := m.samples[len(m.samples)-1]
	return slices.Concat(last.series("ursula_unflushed_bytes"), last.series("ursula_journal_disk_bytes"), last.series("ursula_background_backlog_bytes"))
}

// peaks returns the largest value on any node, in each third of the run. Backlogs rise and fall, so
// single values say little.
func (m *monitor) peaks(series string) (peaks [3]float64) {
	for i, s := range m.samples {
		for _, node := range s.nodes {
			third := &peaks[3*i/len(m.samples)]
			*third = max(*third, node[series])
		}
	}
	return peaks
}

// work describes what ran between the polls around the middle of an interval.
func (m *monitor) work(in bench.Interval) string {
	i := slices.IndexFunc(m.samples, func(s sample) bool { return s.at.After(in.End.Add(-time.Second / 2)) })
	if i < 1 {
		return ""
	}
	before, after := m.samples[i-1], m.samples[i]
	names := events(before, after)
	for _, series := range after.series(workSeconds) {
		if seconds := after.sum(series) - before.sum(series); seconds >= 0.005 {
			_, label, _ := strings.Cut(series, `work="`)
			label, _, _ = strings.Cut(label, `"`)
			names = append(names, fmt.Sprintf("%s %.2f s", label, seconds))
		}
	}
	return strings.Join(names, ", ")
}
