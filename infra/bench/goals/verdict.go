package goals

import (
	"fmt"
	"io"
	"strings"

	"ursula/infra/bench"
)

// Verdict is a goal with what was found.
type Verdict struct {
	Goal
	Limit    bench.Figure // what the bound comes to with the figure beside it
	Measured bench.Figure
	Missing  string // why there is no measured figure or no limit, "" if there are
	Errors   int64  // of the run; then its figures do not count
}

// Met tells whether the goal is reached.
func (v Verdict) Met() bool {
	switch {
	case v.Missing != "" || v.Errors > 0:
		return false
	case v.AtLeast:
		return v.Measured.Value >= v.Limit.Value
	}
	return v.Goal.free() || v.Measured.Value <= v.Limit.Value
}

// Judge compares goals with the medians of runs.
func Judge(goals []Goal, runs Runs) []Verdict {
	verdicts := make([]Verdict, len(goals))
	for i, g := range goals {
		verdicts[i] = judge(g, runs)
	}
	return verdicts
}

func judge(g Goal, runs Runs) Verdict {
	v := Verdict{Goal: g}
	measured, errors, err := runs.find(g.Of)
	if err != nil {
		v.Missing = err.Error()
		return v
	}
	v.Measured, v.Errors = measured, errors
	v.Limit = bench.Figure{Value: g.Bound, Unit: measured.Unit}
	if g.Factor == 0 {
		return v
	}
	beside, errors, err := runs.find(g.Beside)
	if err != nil {
		v.Missing = err.Error()
		return v
	}
	v.Errors += errors
	v.Limit.Value += g.Factor * beside.Value
	return v
}

// WriteTable writes verdicts as a table of Markdown.
func WriteTable(w io.Writer, verdicts []Verdict) error {
	var b strings.Builder
	b.WriteString("| what | goal | measured | reached |\n|---|---|---|---|\n")
	for _, v := range verdicts {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", v.What, v.goal(), v.measured(), v.word())
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (v Verdict) goal() string {
	if v.Goal.free() || v.Missing != "" {
		return "–"
	}
	sign := "≤"
	if v.AtLeast {
		sign = "≥"
	}
	text := sign + " " + v.Limit.String()
	if v.Factor == 0 {
		return text
	}
	text += fmt.Sprintf(" (%.3g times %s of %s", v.Factor, v.Beside.Figure, v.Beside.Target)
	if v.Bound > 0 {
		text += fmt.Sprintf(" and %g %s", v.Bound, v.Limit.Unit)
	}
	return text + ")"
}

func (v Verdict) measured() string {
	if v.Missing != "" {
		return v.Missing
	}
	return v.Measured.String()
}

func (v Verdict) word() string {
	switch {
	case v.Missing != "":
		return "not measured"
	case v.Errors > 0:
		return fmt.Sprintf("not valid: %d errors", v.Errors)
	case v.Goal.free():
		return "–"
	case v.Met():
		return "yes"
	}
	return "**no**"
}
