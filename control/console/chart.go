package console

import (
	"fmt"
	"math"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/control/history"
)

// scale is a vertical axis.
type scale struct {
	labels []string                    // evenly spaced, from the top
	height func(value float64) float64 // 0 at the bottom, 1 at the top
}

// rateScale is linear, from zero to a round number of appends a second.
func rateScale(highest float64) scale {
	step := math.Pow(10, math.Floor(math.Log10(max(highest, 1))))
	top := step * math.Ceil(max(highest, 1)/step)
	return scale{[]string{rate(top), rate(top / 2), "0"}, func(value float64) float64 { return value / top }}
}

// latencyScale is logarithmic, so that a spike does not flatten the usual latency. Its values are
// nanoseconds.
func latencyScale(lowest, highest time.Duration) scale {
	bottom := math.Floor(math.Log10(float64(lowest)))
	top := max(bottom+1, math.Ceil(math.Log10(float64(highest))))
	s := scale{height: func(value float64) float64 { return (math.Log10(value) - bottom) / (top - bottom) }}
	for power := top; power >= bottom; power-- {
		s.labels = append(s.labels, latency(time.Duration(math.Pow10(int(power)))))
	}
	return s
}

// The units of a chart's drawing, which the style sheet stretches to the space that it has.
const chartWidth, chartHeight = 600, 100

// chart draws lines over the history's window. The caption must say in words what matters in them.
func chart(s scale, caption g.Node, lines ...g.Node) g.Node {
	var grid strings.Builder
	for i := range s.labels {
		fmt.Fprintf(&grid, "M0 %dH%d", i*chartHeight/(len(s.labels)-1), chartWidth)
	}
	axis := func(class string, labels ...string) g.Node {
		return h.Div(h.Class(class), h.Aria("hidden", "true"), g.Map(labels, func(label string) g.Node { return h.Span(plain(label)) }))
	}
	return h.Figure(h.Class("chart"), h.FigCaption(caption), axis("y", s.labels...),
		h.SVG(h.Aria("hidden", "true"), g.Attr("viewBox", fmt.Sprint("0 0 ", chartWidth, chartHeight)), g.Attr("preserveAspectRatio", "none"),
			path("grid", grid.String()), g.Group(lines)),
		axis("x", since(history.Window)+" ago", since(history.Window/2)+" ago", "now"))
}

// line draws a step for each sample, and leaves a gap for one without a value.
func (s scale) line(class string, samples []history.Sample, of func(history.Sample) (value float64, ok bool)) g.Node {
	x := func(age time.Duration) float64 { return chartWidth * max(0, 1-age.Seconds()/history.Window.Seconds()) }
	var steps strings.Builder
	joined := false
	for _, sample := range samples {
		value, ok := of(sample)
		if ok {
			y := chartHeight * (1 - s.height(value))
			if joined {
				fmt.Fprintf(&steps, "V%.1f", y)
			} else {
				fmt.Fprintf(&steps, "M%.0f %.1f", x(sample.Age+sample.Length), y)
			}
			fmt.Fprintf(&steps, "H%.0f", x(sample.Age))
		}
		joined = ok
	}
	return path(class, steps.String())
}

func path(class, d string) g.Node { return g.El("path", h.Class(class), g.Attr("d", d)) }
