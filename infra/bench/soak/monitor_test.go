package main

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/infra/bench"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// add appends a poll of one node with one group.
func (m *monitor) add(second, snapshots int, format string, values ...any) {
	node := parseMetrics("# HELP ursula_groups\nursula_groups 1\n" + fmt.Sprintf(format, values...))
	m.admins = []string{"node"}
	m.samples = append(m.samples, sample{at: time.Unix(int64(second), 0), nodes: []metrics{node}, snapshots: snapshots})
}

func TestARunWaitsForAllWorkToRest(t *testing.T) {
	const page = "ursula_flush_objects_total %d\nursula_store_lag_seconds %d\nursula_journal_segments %d\nursula_compaction_objects_total %d\n"
	m := monitor{extend: time.Minute}
	expect := func(want ...string) {
		t.Helper()
		if got := m.pending(); !slices.Equal(got, want) {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	m.add(0, 0, page, 0, 9, 16, 0)
	m.add(100, 0, page, 1, 1, 17, 0)
	m.add(200, 0, page, 2, 9, 17, 0)
	expect("compaction", "first snapshot", "segment deletion on node 1", "a snapshot of each replica")
	m.add(300, 1, page, 3, 9, 2, 1)
	m.add(400, 1, page, 4, 9, 2, 2)
	expect("the end of compaction")
	m.add(500, 1, page, 5, 1, 3, 2)
	expect()
}

func TestOnlyAGrowingBacklogCounts(t *testing.T) {
	for want, backlog := range map[float64]func(i int) int{1.5: func(i int) int { return i + 1 }, 1: func(i int) int { return i % 7 }} {
		var m monitor
		for i := range 30 {
			m.add(i, 0, "ursula_background_backlog_bytes{work=\"flush\"} %d\n", backlog(i)<<26)
		}
		if got, _ := (bench.Result{Figures: m.figures()}).Figure("backlog growth"); got.Value != want {
			t.Errorf("%v, want %v", got.Value, want)
		}
	}
}

func TestASecondIsMatchedWithItsWork(t *testing.T) {
	var m monitor
	for i, seconds := range []float64{0, 0, 1.5, 1.5} {
		m.add(3*i, 0, "ursula_background_seconds_total{work=\"zero\"} %g\n", seconds)
	}
	for end, want := range map[int64]string{3: "", 4: "zero 1.50 s", 6: "zero 1.50 s", 7: "", 20: ""} {
		if got := m.work(bench.Interval{End: time.Unix(end, 0)}); got != want {
			t.Errorf("second %d: %q, want %q", end, got, want)
		}
	}
}

func TestAStalledSecondIsDrawnAtTheTop(t *testing.T) {
	svg := plot([]bench.Result{{Target: "a<b", Timelines: map[string][]bench.Interval{"latency": {{P99: 1}, {}}}}})
	want := fmt.Sprintf(`,%d %d,%d "`, bottom, right, top)
	if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil || !strings.Contains(svg, want) {
		t.Fatalf("%v, no %s in\n%s", err, want, svg)
	}
}
