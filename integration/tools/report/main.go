// Command report reads the output of go test -json, and prints what go test prints without that
// flag: the verdicts of packages, and the messages of tests that failed. It adds a line for each
// skipped test, and the slowest tests. With -quick DURATION, it instead names each test that took
// longer, which is no failure.
//
// It fails if a package failed or none was tested. With CI=true, it also fails if a test was
// skipped unexpectedly.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"ursula/integration/lib/testtier"
)

func main() {
	o := options{strict: os.Getenv("CI") == "true"}
	flag.DurationVar(&o.quick, "quick", 0, "name the tests that take longer than this")
	flag.Parse()
	start := time.Now()
	if summarize(os.Stdin, os.Stdout, o) {
		return
	}
	// Round(0) strips the monotonic reading, which does not count a suspension.
	if step := time.Since(start.Round(0)) - time.Since(start); step.Abs() > time.Second {
		fmt.Printf("WARNING: the wall clock jumped by %v, as after a suspension. That affects leases, tokens and TTLs.\n", step.Round(time.Second))
	}
	os.Exit(1)
}

// expected reports whether tests skip with this message on a machine that can run everything.
func expected(message string) bool {
	return slices.ContainsFunc([]string{
		testtier.OmittedReason,
		"large and sequential",   // testtier.Large: they run in the build without -race
		"needs -make",            // not checks: they write the archives of earlier releases
		"no -history=FILE",       // not a check: it checks a history that a person names
		"`make sim-replay` runs", // it needs the overlay
		// This target takes most of an hour, and measures the simulation, not the product.
		"`make sim-mutants` runs",
		"runs in `make gate`", // too slow for .ci/run
	}, func(start string) bool { return strings.HasPrefix(message, start) })
}

// event is a line of the input; see go doc test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

type options struct {
	strict bool          // an unexpected skip is a failure
	quick  time.Duration // if not 0, all tests are meant to be quicker than this
}

// report is the state of one run of go test.
type report struct {
	options
	out     io.Writer
	output  map[string]map[string][]string // by package and test, until the test ends
	passed  []event
	results int // packages that have ended
	failed  bool
}

// summarize reports whether the run was good.
func summarize(in io.Reader, out io.Writer, o options) bool {
	r := &report{options: o, out: out, output: map[string]map[string][]string{}}
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) != nil {
			fmt.Fprintf(out, "%s", line)
		} else if e.Test == "" {
			r.ofPackage(e)
		} else {
			r.ofTest(e)
		}
		if err != nil {
			r.printSlowest()
			return err == io.EOF && r.results > 0 && !r.failed
		}
	}
}

func (r *report) ofPackage(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if e.Output != "PASS\n" && !strings.HasSuffix(e.Output, "[no test files]\n") {
			fmt.Fprint(r.out, e.Output)
		}
	case "fail":
		r.failed = true
		// After a timeout or a crash, the running tests have no verdicts, and one of them has the
		// stacks.
		for _, test := range slices.Sorted(maps.Keys(r.output[e.Package])) {
			fmt.Fprintf(r.out, "%s %s did not finish:\n%s", e.Package, test, strings.Join(r.output[e.Package][test], ""))
		}
		fallthrough
	case "pass", "skip":
		r.results++
		delete(r.output, e.Package)
	}
}

var (
	framing = regexp.MustCompile(`^(=== (RUN|PAUSE|CONT|NAME) |--- (PASS|FAIL|SKIP): )`)
	logged  = regexp.MustCompile(`^ +\w+\.go:\d+: (.*)`)
)

func (r *report) ofTest(e event) {
	output := r.output[e.Package][e.Test]
	switch e.Action {
	case "output":
		if framing.MatchString(e.Output) {
			return
		}
		if r.output[e.Package] == nil {
			r.output[e.Package] = map[string][]string{}
		}
		r.output[e.Package][e.Test] = append(output, e.Output)
		return
	case "pass":
		r.passed = append(r.passed, e)
	case "fail":
		fmt.Fprintf(r.out, "--- FAIL: %s (%.2fs)\n%s", e.Test, e.Elapsed, strings.Join(output, ""))
	case "skip":
		r.skipped(e, output)
	default:
		return
	}
	delete(r.output[e.Package], e.Test)
}

// skipped prints a line that stages.sh collects. The reason is the first line of the test's last
// message.
func (r *report) skipped(e event, output []string) {
	reason := "no reason is given"
	for _, line := range output {
		if found := logged.FindStringSubmatch(line); found != nil {
			reason = found[1]
		}
	}
	fmt.Fprintf(r.out, "SKIP\t%s\t%s\t%s\n", reason, e.Package, e.Test)
	if r.strict && !expected(reason) {
		r.failed = true
		fmt.Fprintf(r.out, "--- FAIL: %s (skipped, which integration/tools/report does not expect)\n%sFAIL\t%s\n", e.Test, strings.Join(output, ""), e.Package)
	}
}

// printSlowest prints the tests that are no longer quick, in lines that stages.sh collects, or else
// the slowest ones.
func (r *report) printSlowest() {
	const shown, leastSeconds = 15, 5
	slices.SortFunc(r.passed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	if r.quick > 0 {
		for _, e := range r.passed {
			if e.Elapsed > r.quick.Seconds() && !strings.Contains(e.Test, "/") {
				fmt.Fprintf(r.out, "SLOW\t%s\t%s\t%.0fs\n", e.Package, e.Test, e.Elapsed)
			}
		}
		return
	}
	for _, e := range r.passed[:min(len(r.passed), shown)] {
		if e.Elapsed >= leastSeconds {
			fmt.Fprintf(r.out, "slow\t%s\t%s\t%.0fs\n", e.Package, e.Test, e.Elapsed)
		}
	}
}
