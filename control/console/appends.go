package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/control/history"
	"ursula/control/placement"
	"ursula/core/base/ask"
)

// historyTimeout bounds how long a member that hangs delays the page.
const historyTimeout = time.Second

// appends plots the history of each member, and of the edge that serves the page. All have the same
// scales.
func (c *Console) appends(ctx context.Context, s placement.Status) g.Node {
	var listed, asked []string
	if c.EdgeHealth != nil {
		listed, asked = []string{""}, []string{""}
	}
	for _, m := range s.Members {
		listed = append(listed, m.ID)
		if m.Reachable {
			asked = append(asked, m.ID)
		}
	}
	histories := ask.All(ctx, historyTimeout, asked, c.History)
	rates, latencies := scales(histories)
	return h.Section(h.H2(plain("Appends in the last ten minutes")), h.Div(h.Class("histories"), g.Map(listed, func(id string) g.Node {
		name := "Node " + id
		if id == "" {
			name = "This edge"
		}
		var body g.Node
		switch samples, answered := histories[id]; {
		case !slices.Contains(asked, id):
			body = h.P(h.Class("muted"), plain("No history: the node is unreachable."))
		case !answered:
			body = h.P(h.Class("muted"), plain("No history: the request for it failed or timed out."))
		case !slices.ContainsFunc(samples, func(s history.Sample) bool { return s.Appends > 0 }):
			body = h.P(h.Class("muted"), plain("No appends from its own clients."))
		default:
			body = g.Group{rateChart(rates, samples), latencyChart(latencies, samples)}
		}
		return h.Div(h.Role("group"), h.Aria("label", name), h.H3(plain(name)), body)
	})))
}

// scales returns axes on which all samples fit, and at least 1 ms to 10 ms.
func scales(histories map[string][]history.Sample) (rates, latencies scale) {
	most, fastest, slowest := 0.0, time.Millisecond, 10*time.Millisecond
	for _, samples := range histories {
		for _, s := range samples {
			if s.Appends > 0 {
				most, fastest, slowest = max(most, s.Rate()), min(fastest, s.P50), max(slowest, s.P99)
			}
		}
	}
	return rateScale(most), latencyScale(fastest, slowest)
}

func rateChart(y scale, samples []history.Sample) g.Node {
	peak := slices.MaxFunc(samples, func(a, b history.Sample) int { return cmp.Compare(a.Rate(), b.Rate()) })
	return chart(y, g.Group{legend("rate", "Appends "+rate(samples[len(samples)-1].Rate())), highest("peak "+rate(peak.Rate()), peak)},
		y.line("rate", samples, func(s history.Sample) (float64, bool) { return s.Rate(), true }))
}

func latencyChart(y scale, samples []history.Sample) g.Node {
	peak := slices.MaxFunc(samples, func(a, b history.Sample) int { return cmp.Compare(a.P99, b.P99) })
	p50, p99 := "–", "–"
	if last := samples[len(samples)-1]; last.Appends > 0 {
		p50, p99 = latency(last.P50), latency(last.P99)
	}
	return chart(y, g.Group{legend("p50", "p50 "+p50), legend("p99", "p99 "+p99), highest("peak p99 "+latency(peak.P99), peak)},
		y.line("p50", samples, func(s history.Sample) (float64, bool) { return float64(s.P50), s.Appends > 0 }),
		y.line("p99", samples, func(s history.Sample) (float64, bool) { return float64(s.P99), s.Appends > 0 }))
}

func legend(class, text string) g.Node { return h.Span(h.Class("legend "+class), plain(text)) }

// highest gives the time of a peak, so that it can be found in logs.
func highest(text string, peak history.Sample) g.Node {
	return h.Span(h.Class("muted"), plain(text+" at "+time.Now().Add(-peak.Age).UTC().Format(time.TimeOnly)+" UTC"))
}
