package goals_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// report writes a report in which a target has a figure of value.
func report(t *testing.T, dir, name, target string, value float64, errors map[string]int64) {
	t.Helper()
	r := bench.NewReport("yes")
	r.Results = []bench.Result{{Target: target, Figures: []bench.Figure{{Name: "p50", Value: value, Unit: "ms"}}, Errors: errors}}
	f, err := os.Create(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := r.WriteJSON(f); err != nil {
		t.Fatal(err)
	}
}

func TestGoalsAreJudgedByMedians(t *testing.T) {
	dir := t.TempDir()
	for name, value := range map[string]float64{"load.1.json": 1, "load.2.json": 50, "load.3.json": 2, "disk.json": 0.5} {
		report(t, dir, name, "it", value, nil)
	}
	report(t, dir, "broken.json", "it", 1, map[string]int64{"status 503": 3})
	runs, err := goals.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	load, disk := goals.Measure{Run: "load", Target: "it", Figure: "p50"}, goals.Measure{Run: "disk", Target: "it", Figure: "p50"}
	for _, c := range []struct {
		goal goals.Goal
		met  bool
		line string
	}{
		{goals.Goal{Of: load, Bound: 2}, true, "≤ 2 ms | 2 ms | yes"},
		{goals.Goal{Of: load, Bound: 1.5}, false, "≤ 1.500 ms | 2 ms | **no**"},
		{goals.Goal{Of: load, AtLeast: true, Bound: 2.5}, false, "≥ 2.500 ms | 2 ms | **no**"},
		{goals.Goal{Of: load, AtLeast: true, Bound: 1}, true, "≥ 1 ms | 2 ms | yes"},
		{goals.Goal{Of: load, Factor: 4, Baseline: disk}, true, "≤ 2 ms (4 times p50 of it) | 2 ms | yes"},
		{goals.Goal{Of: load, Factor: 3, Bound: 0.4, Baseline: disk}, false, "≤ 1.900 ms (3 times p50 of it and 0.4 ms) | 2 ms | **no**"},
		{goals.Goal{Of: load, Zero: true}, false, "≤ 0 ms | 2 ms | **no**"},
		{goals.Goal{Of: load}, true, "– | 2 ms | –"},
		{goals.Goal{Of: goals.Measure{Run: "none", Target: "it", Figure: "p50"}, Bound: 9}, false, "– | no \"p50\" of it in none | not measured"},
		{goals.Goal{Of: load, Factor: 1, Baseline: goals.Measure{Run: "load", Target: "other", Figure: "p50"}}, false, "not measured"},
		{goals.Goal{Of: goals.Measure{Run: "broken", Target: "it", Figure: "p50"}, Bound: 9}, false, "not valid: 3 errors"},
	} {
		verdicts := goals.Evaluate([]goals.Goal{c.goal}, runs)
		var out bytes.Buffer
		if err := goals.WriteTable(&out, verdicts); err != nil {
			t.Fatal(err)
		}
		if verdicts[0].Met() != c.met || !strings.Contains(out.String(), c.line) {
			t.Errorf("met: %v, want %v, and %q in\n%s", verdicts[0].Met(), c.met, c.line, out.String())
		}
	}
}

func TestRatiosAreTakenRoundByRound(t *testing.T) {
	dir := t.TempDir()
	for round, values := range [][2]float64{{2, 1}, {3, 6}, {20, 10}} {
		report(t, dir, fmt.Sprintf("load.it-%d.json", round), "it", values[0], nil)
		report(t, dir, fmt.Sprintf("load.peer-%d.json", round), "peer", values[1], nil)
	}
	report(t, dir, "load.broken.json", "broken", 1, map[string]int64{"status 503": 3})
	report(t, dir, "load.zero.json", "zero", 0, nil)
	runs, err := goals.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	for against, want := range map[string]string{
		"peer": "≥ 2 | 2 (3 ms against 6 ms) | yes", "it": "≥ 2 | 1 (3 ms against 3 ms) | **no**",
		"broken": "not valid: 3 errors", "zero": "not measured", "absent": "not measured",
	} {
		goal := goals.Goal{Of: goals.Measure{Run: "load", Target: "it", Figure: "p50"}, Against: against, AtLeast: true, Bound: 2}
		var out bytes.Buffer
		if err := goals.WriteTable(&out, goals.Evaluate([]goals.Goal{goal}, runs)); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%v, want %q in\n%s", err, want, &out)
		}
	}
}

func TestAReportThatIsNoneIsNamed(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "torn.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := goals.Load(dir); err == nil || !strings.Contains(err.Error(), "torn.json") {
		t.Fatal(err)
	}
}

// TestGoalsCanBeTold fails when two goals cannot be told apart.
func TestGoalsCanBeTold(t *testing.T) {
	seen := map[string]bool{}
	for _, g := range slices.Concat(goals.Comparison(), goals.Cluster(), goals.Edges(), goals.Growth(), goals.Tokens(), goals.Year()) {
		if g.What == "" || seen[g.What] || g.Factor > 0 && g.Baseline == (goals.Measure{}) {
			t.Errorf("%+v", g)
		}
		seen[g.What] = true
	}
}

func TestOnlyGoalsOfRunsAreSelected(t *testing.T) {
	selected := goals.Runs{"soak-electric": {{}}}.Select(goals.Comparison())
	if len(selected) != 2 || selected[0].Against != "electric" {
		t.Fatalf("%+v", selected)
	}
}

func TestStolenTimeOfBothSidesIsShown(t *testing.T) {
	result := func(target string, stolen float64) bench.Result {
		return bench.Result{Target: target, Figures: []bench.Figure{{Name: "p50", Value: 1}, {Name: bench.StolenCPU, Value: stolen}}}
	}
	goal := goals.Goal{Of: goals.Measure{Run: "load", Target: "it", Figure: "p50"}, Against: "peer"}
	verdicts := goals.Evaluate([]goals.Goal{goal}, goals.Runs{"load": {result("peer", 10), result("it", 2)}})
	var out bytes.Buffer
	if err := goals.WriteTable(&out, verdicts); err != nil || !strings.Contains(out.String(), "| 2.0% / 10.0% |") {
		t.Fatalf("%v, printed\n%s", err, &out)
	}
}
