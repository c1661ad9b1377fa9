package main

import (
	"strings"
	"testing"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func peak(target string, rate float64) bench.Result {
	return bench.Result{Target: target, Figures: []bench.Figure{{Name: "peak", Value: rate}}}
}

func TestTheSummaryJudgesWhatWasMeasuredAndNamesWhatWasNot(t *testing.T) {
	failed := bench.Result{Target: "jetstream-synced", Errors: map[string]int64{"refused": 1}}
	var out strings.Builder
	err := summarize(&out, goals.Runs{"peak": {
		peak("direct", 9000), peak("jetstream", 4500), peak("jetstream-synced", 1000), failed, peak("jetstream", 3500), peak("direct", 7000),
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| direct | 8000 | – | – | – | – | – | 9000 7000 |",
		"| 1000 failed |",
		"JetStream's default | ≥ 1.300 | 2 (8000 against 4000) | yes |",
		"| not valid: 1 errors |",
		"direct / OLD | – | no ratio to old-direct in peak | not measured |",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}

func TestTheSummaryShowsTheSpreadOfRatios(t *testing.T) {
	var results []bench.Result
	for _, rate := range []float64{104, 98, 120, 100, 102, 90, 106, 108, 96} {
		results = append(results, peak("direct", rate), peak("old-direct", 100))
	}
	var out strings.Builder
	err := summarize(&out, goals.Runs{"peak": results})
	if want := "quartiles 0.98 and 1.06, range 0.90 to 1.20) | yes |"; err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("%v; %q is not in\n%s", err, want, &out)
	}
}
