package main

import (
	"cmp"
	"fmt"
	"html"
	"io"
	"math"
	"strings"

	"ursula/infra/bench"
)

// The size of the picture, and the edges of the plot in it.
const (
	width, height            = 720, 240
	left, right, top, bottom = 60, 700, 34, 212
)

// plotReports plots the second window of each report.
func plotReports(w io.Writer, files []string) error {
	var results []bench.Result
	for _, file := range files {
		report, err := bench.ReadReport(file)
		if err != nil {
			return err
		}
		n := len(report.Results)
		if n == 0 || len(report.Results[n-1].Timelines["latency"]) == 0 {
			return fmt.Errorf("%s has no timeline", file)
		}
		results = append(results, report.Results[n-1])
	}
	_, err := io.WriteString(w, plot(results))
	return err
}

// plot draws p99 of each second on a logarithmic scale. A second in which no append ended is drawn
// at the top.
func plot(results []bench.Result) string {
	seconds, lowest, highest := 1, 0.0, 1.0 // the latter are powers of ten
	for _, r := range results {
		seconds = max(seconds, len(r.Timelines["latency"]))
		for _, in := range r.Timelines["latency"] {
			power := math.Log10(cmp.Or(in.P99, 1000))
			lowest, highest = min(lowest, math.Floor(power)), max(highest, math.Ceil(power))
		}
	}
	x := func(second int) float64 { return left + (right-left)*float64(second)/float64(seconds) }
	y := func(power float64) float64 { return bottom - (bottom-top)*(power-lowest)/(highest-lowest) }
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="12">`+"\n", width, height)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" fill="#fff"/><text x="%d" y="18">p99 of appends in each second</text>`+"\n", left)
	for power := lowest; power <= highest; power++ {
		fmt.Fprintf(&b, `<path d="M%d %.0fH%d" stroke="#ddd"/><text x="%d" y="%.0f" text-anchor="end">%g ms</text>`+"\n",
			left, y(power), right, left-6, y(power)+4, math.Pow(10, power))
	}
	step := 10
	if seconds > 120 {
		step = 60
	}
	for second := 0; second <= seconds; second += step {
		fmt.Fprintf(&b, `<text x="%.0f" y="%d" text-anchor="middle">%d s</text>`+"\n", x(second), bottom+18, second)
	}
	colors := []string{"#0072b2", "#d55e00", "#009e73", "#777"}
	names := map[string]string{"ursula": "Ursula", "synced": "JetStream with syncs", "electric": "Electric"}
	for i, r := range results {
		color := colors[i%len(colors)]
		fmt.Fprintf(&b, `<text x="%d" y="18" fill="%s">%s</text><polyline fill="none" stroke="%[2]s" stroke-width="1.3" points="`,
			left+220+140*i, color, html.EscapeString(cmp.Or(names[r.Target], r.Target)))
		for second, in := range r.Timelines["latency"] {
			fmt.Fprintf(&b, "%.0f,%.0f ", x(second+1), y(min(math.Log10(cmp.Or(in.P99, math.Inf(1))), highest)))
		}
		b.WriteString("\"/>\n")
	}
	return b.String() + "</svg>\n"
}
