package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Result is what one run of a workload found.
type Result struct {
	Workload   string           `json:"workload"`
	Target     string           `json:"target"`
	URL        string           `json:"url"`
	Parameters []Parameter      `json:"parameters"`
	Figures    []Figure         `json:"figures"`
	Errors     map[string]int64 `json:"errors"` // by kind; empty when all went well
	Notes      []string         `json:"notes,omitempty"`
	// Timelines has the latencies of each second, by the first word of their figures, such as
	// "latency".
	Timelines map[string][]Interval `json:"timelines,omitempty"`
}

// Interval describes the operations that ended in one second. Latencies are in milliseconds.
type Interval struct {
	End    time.Time `json:"end"`
	Count  int64     `json:"count"`
	P50    float64   `json:"p50"`
	P99    float64   `json:"p99"`
	Max    float64   `json:"max"`
	Stolen float64   `json:"stolen"` // percent of the machine's CPU time
}

// Parameter is one setting of a workload.
type Parameter struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Figure is one measured value.
type Figure struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// Units of figures.
const (
	unitRate    = "op/s"
	unitMillis  = "ms"
	unitSeconds = "s"
	unitMicroOp = "us/op"
	unitBytes   = "B"
	unitCount   = ""
	unitPercent = "%"
	unitMiBRate = "MiB/s"
)

// ErrorCount returns the number of errors of all kinds.
func (r Result) ErrorCount() int64 {
	var n int64
	for _, count := range r.Errors {
		n += count
	}
	return n
}

// Figure returns the figure called name, if the run has it.
func (r Result) Figure(name string) (Figure, bool) {
	i := slices.IndexFunc(r.Figures, func(f Figure) bool { return f.Name == name })
	if i < 0 {
		return Figure{}, false
	}
	return r.Figures[i], true
}

func (r *Result) add(name string, value float64, unit string) {
	r.Figures = append(r.Figures, Figure{Name: name, Value: value, Unit: unit})
}

func (r *Result) note(sentence string) { r.Notes = append(r.Notes, sentence) }

const perMilli = 1000 // microseconds

// addLatencies adds the quantiles of a histogram of microseconds.
func (r *Result) addLatencies(prefix string, h *hdrhistogram.Histogram) {
	for _, q := range []struct {
		name string
		at   float64
	}{{"p50", 50}, {"p90", 90}, {"p99", 99}, {"p99.9", 99.9}} {
		r.add(prefix+q.name, float64(h.ValueAtQuantile(q.at))/perMilli, unitMillis)
	}
	r.add(prefix+"max", float64(h.Max())/perMilli, unitMillis)
}

// addRecorded moves a recorder's latencies, timeline and errors to the result, and returns the
// number of operations.
func (r *Result) addRecorded(name string, rec *recorder) int64 {
	hist, errors := rec.merge(true)
	r.addLatencies(name+" ", hist)
	for kind, n := range errors {
		r.Errors[kind] += n
	}
	if r.Timelines == nil {
		r.Timelines = map[string][]Interval{}
	}
	r.Timelines[name], rec.timeline = rec.timeline, nil
	return hist.TotalCount()
}

func newResult(w Workload, t Target) Result {
	return Result{Workload: w.Name(), Target: t.Name, URL: t.URL, Parameters: w.Parameters(), Errors: map[string]int64{}}
}

// Report holds the results of one invocation, and the conditions under which they were measured.
type Report struct {
	Time    time.Time `json:"time"`
	Machine string    `json:"machine"`
	Fsync   string    `json:"fsync"` // as the operator stated it: yes, no or unknown
	Results []Result  `json:"results"`
}

// NewReport begins a report. fsync says whether the servers sync before they
// acknowledge; a client cannot find out.
func NewReport(fsync string) Report {
	machine := fmt.Sprintf("%s/%s, %d cores", runtime.GOOS, runtime.GOARCH, runtime.NumCPU())
	return Report{Time: time.Now().UTC(), Machine: machine, Fsync: fsync}
}

// WriteJSON writes the report as JSON.
func (r Report) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(r)
}

// ReadReport reads a file that WriteJSON wrote.
func ReadReport(file string) (report Report, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return report, err
	}
	err = json.Unmarshal(text, &report)
	return report, err
}

// WriteTable writes the report as text tables.
func (r Report) WriteTable(w io.Writer) error {
	fmt.Fprintf(w, "%s, server fsync: %s (stated, not measured)\n", r.Machine, r.Fsync)
	for _, result := range r.Results {
		if err := result.writeTable(w); err != nil {
			return err
		}
	}
	return nil
}

func (r Result) writeTable(w io.Writer) error {
	fmt.Fprintf(w, "\n%s on %s (%s): %s\n", r.Workload, r.Target, r.URL, parameterList(r.Parameters))
	tab := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, f := range r.Figures {
		fmt.Fprintf(tab, "%s\t%s\t\n", f.Name, f)
	}
	if err := tab.Flush(); err != nil {
		return err
	}
	for _, n := range r.Notes {
		fmt.Fprintf(w, "  note: %s\n", n)
	}
	r.writeErrors(w)
	return nil
}

// writeErrors is loud, because a figure from a run with errors must not be quoted.
func (r Result) writeErrors(w io.Writer) {
	if len(r.Errors) == 0 {
		fmt.Fprintln(w, "  errors: none")
		return
	}
	fmt.Fprintf(w, "\n  !!! %d ERRORS: these figures are not valid !!!\n", r.ErrorCount())
	for _, kind := range slices.Sorted(maps.Keys(r.Errors)) {
		fmt.Fprintf(w, "  !!! %8d x %s\n", r.Errors[kind], kind)
	}
}

func parameterList(ps []Parameter) string {
	words := make([]string, len(ps))
	for i, p := range ps {
		words[i] = p.Name + "=" + p.Value
	}
	return strings.Join(words, " ")
}

// String formats the value and its unit, with fewer decimals for larger values.
func (f Figure) String() string {
	value, unit := f.Value, f.Unit
	for _, larger := range []string{"KiB", "MiB", "GiB"} {
		if f.Unit == unitBytes && math.Abs(value) >= 10<<10 {
			value, unit = value/(1<<10), larger
		}
	}
	digits := 3
	switch size := math.Abs(value); {
	case size >= 1000 || value == math.Trunc(value):
		digits = 0
	case size >= 10:
		digits = 1
	}
	return strings.TrimRight(fmt.Sprintf("%.*f %s", digits, value, unit), " ")
}
