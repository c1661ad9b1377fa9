package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"ursula/infra/bench"
)

const worstSeconds = 8

// summarize prints both windows side by side, the backlogs, and the worst seconds with what ran
// then.
func (m *monitor) summarize(w io.Writer, first, rest bench.Result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%-32s %14s %14s %7s\n", "", first.Target, rest.Target, "ratio")
	for _, f := range rest.Figures {
		if strings.HasPrefix(f.Name, "node ") || strings.HasSuffix(f.Name, " p90") {
			continue
		}
		before, ratio := "", ""
		if g, found := first.Figure(f.Name); found {
			before = g.String()
			if g.Value > 0 && (f.Unit == "ms" || f.Unit == "us/op") {
				ratio = fmt.Sprintf("%.2f", f.Value/g.Value)
			}
		}
		fmt.Fprintf(&b, "%-32s %14s %14s %7s\n", f.Name, before, f, ratio)
	}
	if len(m.admins) > 0 && len(m.samples) >= 3 {
		b.WriteString("\npeaks in each third of the run, MiB\n")
		for _, series := range m.backlogs() {
			p := m.peaks(series)
			fmt.Fprintf(&b, "%8.0f %8.0f %8.0f  %s\n", p[0]/(1<<20), p[1]/(1<<20), p[2]/(1<<20), series)
		}
	}
	m.writeWorst(&b, rest)
	notes := slices.Concat(rest.Notes, m.notes)
	if pending := m.pending(); len(pending) > 0 {
		notes = append(notes, "the run did not see: "+strings.Join(pending, ", "))
	}
	for _, r := range []bench.Result{first, rest} {
		for kind, n := range r.Errors {
			notes = append(notes, fmt.Sprintf("ERRORS of %s: %d x %s", r.Target, n, kind))
		}
	}
	for _, note := range notes {
		fmt.Fprintln(&b, "note:", note)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (m *monitor) writeWorst(b *strings.Builder, r bench.Result) {
	for _, name := range []string{"latency", "delivery"} {
		timeline := r.Timelines[name]
		if len(timeline) == 0 {
			continue
		}
		order := make([]int, len(timeline))
		for i := range order {
			order[i] = i
		}
		slices.SortFunc(order, func(i, j int) int { return cmp.Compare(timeline[j].P99, timeline[i].P99) })
		fmt.Fprintf(b, "\nworst seconds of %s, ms\n%8s %8s %8s %8s %10s %7s  work of all nodes in those %v\n",
			name, "second", "p50", "p99", "max", "probe max", "stolen", pollEvery)
		for _, i := range order[:min(worstSeconds, len(order))] {
			in := timeline[i]
			fmt.Fprintf(b, "%8d %8.1f %8.1f %8.1f %10.1f %6.0f%%  %s\n", i+1, in.P50, in.P99, in.Max, r.Timelines["probe"][i].Max, in.Stolen, m.work(in))
		}
	}
}
