package main

import (
	"fmt"
	"io"
	"strings"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

// writeRatios prints one table of the named runs: each target's medians, and the first target's
// ratio to each of the others.
func writeRatios(w io.Writer, runs goals.Runs, targets, names []string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\nMedians. In parentheses: %s divided by that target, as the median and range of the rounds.\n\n", targets[0])
	fmt.Fprintf(&b, "| load | figure | %s |\n|%s\n", strings.Join(targets, " | "), strings.Repeat("---|", len(targets)+2))
	for _, run := range names {
		for _, figure := range mainFigures(run) {
			fmt.Fprintf(&b, "| %s | %s |", run, figure)
			for _, target := range targets {
				fmt.Fprintf(&b, " %s |", ratioCell(runs[run], targets[0], target, figure))
			}
			b.WriteString("\n")
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func mainFigures(run string) []string {
	switch kind, _, _ := strings.Cut(run, "-"); kind {
	case "idle":
		return []string{"server cores", "server RSS"}
	case "rate":
		return []string{"delivery p50", "delivery p99", "server CPU"}
	case "fanout":
		return []string{"latency p50", "latency p99", "server CPU"}
	}
	return []string{"throughput", "latency p99", "server CPU"}
}

// ratioCell shows nothing that depends on a target with errors in any round.
func ratioCell(results []bench.Result, ours, target, figure string) string {
	medians := make(map[string]bench.Result)
	for _, m := range bench.Medians(results) {
		medians[m.Target] = m
	}
	f, found := medians[target].Figure(figure)
	if !found || medians[target].ErrorCount() > 0 {
		return "failed"
	}
	ratio, found := bench.Ratio(results, ours, target, figure)
	if !found || target == ours || medians[ours].ErrorCount() > 0 {
		return f.String()
	}
	all := bench.Ratios(results, ours, target, figure)
	return fmt.Sprintf("%s (%.2f, %.2f to %.2f)", f, ratio, all[0], all[len(all)-1])
}
