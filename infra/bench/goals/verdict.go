package goals

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"ursula/infra/bench"
)

// Verdict is a goal with its measurement.
type Verdict struct {
	Goal
	Limit    bench.Figure // Bound plus Factor times the baseline
	Measured bench.Figure
	Medians  [2]bench.Figure // both targets' medians, if Measured is a ratio
	Ratios   []float64       // the rounds' ratios in ascending order, if Measured is a ratio
	Missing  string          // why there is no measured figure or no limit, "" if there are
	Stolen   []string        // share of CPU time stolen, for each target that reports it
	Errors   int64           // the run's errors; with any, its figures do not count
}

// Met reports whether the goal is reached.
func (v Verdict) Met() bool {
	switch {
	case v.Missing != "" || v.Errors > 0:
		return false
	case v.AtLeast:
		return v.Measured.Value >= v.Limit.Value
	}
	return v.Goal.unbounded() || v.Measured.Value <= v.Limit.Value
}

// Evaluate compares goals with the medians of runs.
func Evaluate(goals []Goal, runs Runs) []Verdict {
	verdicts := make([]Verdict, len(goals))
	for i, g := range goals {
		verdicts[i] = evaluate(g, runs)
		for _, m := range []Measure{g.Of, {Run: g.Of.Run, Target: g.Against}, g.Baseline} {
			if stolen, _, err := runs.find(Measure{m.Run, m.Target, bench.StolenCPU}); err == nil {
				verdicts[i].Stolen = append(verdicts[i].Stolen, fmt.Sprintf("%.1f%%", stolen.Value))
			}
		}
	}
	return verdicts
}

func evaluate(g Goal, runs Runs) Verdict {
	v := Verdict{Goal: g}
	measured, errors, err := runs.find(g.Of)
	if err != nil {
		v.Missing = err.Error()
		return v
	}
	v.Measured, v.Errors = measured, errors
	if g.Against != "" {
		return v.asRatio(runs)
	}
	v.Limit = bench.Figure{Value: g.Bound, Unit: measured.Unit}
	if g.Factor == 0 {
		return v
	}
	baseline, errors, err := runs.find(g.Baseline)
	if err != nil {
		v.Missing = err.Error()
		return v
	}
	v.Errors += errors
	v.Limit.Value += g.Factor * baseline.Value
	return v
}

// asRatio replaces the measured figure by its ratio to that of the target Against.
func (v Verdict) asRatio(runs Runs) Verdict {
	other, errors, err := runs.find(Measure{v.Of.Run, v.Against, v.Of.Figure})
	ratio, found := bench.Ratio(runs[v.Of.Run], v.Of.Target, v.Against, v.Of.Figure)
	if err != nil || !found {
		v.Missing = fmt.Sprintf("no ratio to %s in %s", v.Against, v.Of.Run)
		return v
	}
	v.Errors += errors
	v.Ratios = bench.Ratios(runs[v.Of.Run], v.Of.Target, v.Against, v.Of.Figure)
	v.Medians = [2]bench.Figure{v.Measured, other}
	v.Measured, v.Limit = bench.Figure{Value: ratio}, bench.Figure{Value: v.Bound}
	return v
}

// WriteTable writes verdicts as a table of Markdown.
func WriteTable(w io.Writer, verdicts []Verdict) error {
	var b strings.Builder
	b.WriteString("| what | goal | measured | reached | stolen CPU |\n|---|---|---|---|---|\n")
	for _, v := range verdicts {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", v.What, v.goal(), v.measured(), v.word(), strings.Join(v.Stolen, " / "))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (v Verdict) goal() string {
	if v.Goal.unbounded() || v.Missing != "" {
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
	text += fmt.Sprintf(" (%.3g times %s of %s", v.Factor, v.Baseline.Figure, v.Baseline.Target)
	if v.Bound > 0 {
		text += strings.TrimRight(fmt.Sprintf(" and %g %s", v.Bound, v.Limit.Unit), " ")
	}
	return text + ")"
}

func (v Verdict) measured() string {
	if v.Missing != "" {
		return v.Missing
	}
	if v.Against != "" {
		return fmt.Sprintf("%s (%s against %s%s)", v.Measured, v.Medians[0], v.Medians[1], v.spread())
	}
	return v.Measured.String()
}

// spread describes how the rounds' ratios vary, if there are enough of them for quartiles.
func (v Verdict) spread() string {
	r, last := v.Ratios, len(v.Ratios)-1
	if last < 4 {
		return ""
	}
	return fmt.Sprintf("; quartiles %.2f and %.2f, range %.2f to %.2f", r[last/4], r[last-last/4], r[0], r[last])
}

func (v Verdict) word() string {
	switch {
	case v.Missing != "":
		return "not measured"
	case v.Errors > 0:
		return fmt.Sprintf("not valid: %d errors", v.Errors)
	case v.Goal.unbounded():
		return "–"
	case v.Met():
		return "yes"
	}
	return "**no**"
}

// Runs holds the results of each run, one for each target and round.
type Runs map[string][]bench.Result

// Select returns the goals that need one of the runs.
func (r Runs) Select(goals []Goal) []Goal {
	return slices.DeleteFunc(slices.Clone(goals), func(g Goal) bool { return r[g.Of.Run] == nil && r[g.Baseline.Run] == nil })
}

// Load reads all reports in a directory.
func Load(dir string) (Runs, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	runs := make(Runs)
	for _, file := range files {
		report, err := bench.ReadReport(file)
		if err != nil {
			return nil, fmt.Errorf("report %s: %w", file, err)
		}
		run, _, _ := strings.Cut(filepath.Base(file), ".")
		runs[run] = append(runs[run], report.Results...)
	}
	return runs, nil
}

// find returns the median of a figure, and how many errors its run had.
func (r Runs) find(m Measure) (bench.Figure, int64, error) {
	for _, result := range bench.Medians(r[m.Run]) {
		if result.Target != m.Target {
			continue
		}
		if f, found := result.Figure(m.Figure); found {
			return f, result.ErrorCount(), nil
		}
	}
	return bench.Figure{}, 0, fmt.Errorf("no %q of %s in %s", m.Figure, m.Target, m.Run)
}
