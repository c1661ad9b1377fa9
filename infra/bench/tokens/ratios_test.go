package main

import (
	"errors"
	"strings"
	"testing"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

func TestRatiosPairRoundsAndWithholdFailedTargets(t *testing.T) {
	var results []bench.Result
	for target, rates := range map[string][]float64{"ours": {10, 40, 30}, "peer": {10, 20, 5}, "broken": {1, 1}} {
		for _, rate := range rates {
			results = append(results, bench.Result{Target: target, Figures: []bench.Figure{{Name: "throughput", Value: rate}}})
		}
	}
	results = append(results, failed(bench.Target{Name: "broken"}, errors.New("refused")))
	for targets, want := range map[string]string{
		"ours peer broken": "| replay | throughput | 30 | 10 (2.00, 1.00 to 6.00) | failed |\n",
		"broken peer":      "| replay | throughput | failed | 10 |\n",
	} {
		var b strings.Builder
		err := writeRatios(&b, goals.Runs{"replay": results}, strings.Fields(targets), []string{"replay"})
		if err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("got %v and\n%s\nwant the row %s", err, &b, want)
		}
	}
}
