package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"ursula/infra/bench"
	"ursula/infra/bench/goals"
)

// summarize prints a table for each run, and then the goals.
func summarize(w io.Writer, runs goals.Runs) error {
	var b strings.Builder
	for _, run := range slices.Sorted(maps.Keys(runs)) {
		switch {
		case strings.HasPrefix(run, "rate-"):
			table(&b, run, runs[run], "server CPU", "delivery p50", "delivery p99", "acknowledgement p50", "acknowledgement p99", "generator CPU", bench.StolenCPU)
		case strings.HasPrefix(run, "chat-"):
			table(&b, run, runs[run], bench.BytesBetween, bench.PacketsBetween, "server CPU", "delivery p50", "delivery p99", "idle CPU", bench.StolenCPU)
		case run == "peak":
			table(&b, run, runs[run], "peak", "delivery p50", "server CPU", "generator CPU", "idle CPU", bench.StolenCPU)
		case run == "bytes":
			table(&b, run, runs[run], bench.BytesBetween, bench.PacketsBetween, bench.StolenCPU)
		case run == "browser":
			table(&b, run, runs[run], "bytes to a browser")
		}
	}
	if _, err := io.WriteString(w, b.String()+"\n"); err != nil {
		return err
	}
	return goals.WriteTable(w, goals.Evaluate(goals.Tokens(), runs))
}

// table has a row of medians for each target, and the first figure of each of its rounds.
func table(b *strings.Builder, run string, results []bench.Result, figures ...string) {
	fmt.Fprintf(b, "\n| %s | %s | first figure, by round |\n|%s\n", run, strings.Join(figures, " | "), strings.Repeat("---|", len(figures)+2))
	for _, medians := range bench.Medians(results) {
		fmt.Fprintf(b, "| %s |", medians.Target)
		for _, name := range figures {
			if f, found := medians.Figure(name); found {
				fmt.Fprintf(b, " %s |", f)
			} else {
				b.WriteString(" – |")
			}
		}
		for _, r := range results {
			if r.Target != medians.Target {
				continue
			}
			if f, found := r.Figure(figures[0]); found {
				fmt.Fprintf(b, " %.0f", f.Value)
			} else {
				b.WriteString(" failed")
			}
		}
		b.WriteString(" |\n")
	}
}

// compare puts the base's results first, because ratios are to the first target.
func compare(w io.Writer, results []bench.Result, base string) error {
	var first, others []bench.Result
	for _, r := range results {
		if r.Target == base {
			first = append(first, r)
		} else {
			others = append(others, r)
		}
	}
	return bench.WriteComparison(w, append(first, others...))
}
