package otel

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the tables of metrics in the manual")

// metricRow matches a row of docs/reference/metrics.md: | `name` | kind | labels | help |.
var metricRow = regexp.MustCompile("^\\| `([a-z0-9_]+)` \\| ([a-z]+) \\| (.*?) ?\\| (.+) \\|$")

// TestDocumentListsWhatIsExported compares docs/reference/metrics.md with a scrape in both
// directions. With -rewrite, as in make docs, it regenerates the rows.
func TestDocumentListsWhatIsExported(t *testing.T) {
	const page = "../../docs/reference/metrics.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	families := busy(t).scrape()
	for name, family := range busyOf(t, true).scrape() {
		if families[name] == nil {
			families[name] = family
		}
	}
	lines, changes := regenerate(strings.Split(string(text), "\n"), families)
	if len(changes) == 0 {
		return
	}
	if !*rewrite {
		t.Fatalf("docs/reference/metrics.md differs from a scrape; run make docs:\n%s", strings.Join(changes, "\n"))
	}
	if err := os.WriteFile(page, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestStandardMetricsStay pins the released metrics of the process and the Go runtime, which
// an upgrade of the Prometheus library could drop.
func TestStandardMetricsStay(t *testing.T) {
	names, err := os.ReadFile("testdata/standard-metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	families := busy(t).scrape()
	for name := range strings.FieldsSeq(string(names)) {
		if checked(name) && families[name] == nil {
			t.Errorf("%s is not exported", name)
		}
	}
}

// regenerate returns the lines of the page with one row for each of Ursula's families, and what it
// changed. Rows keep their place, because the page groups them by topic. The page selects and
// describes the metrics of the process and the Go runtime. They depend on the system, and the page
// has those of Linux.
func regenerate(page []string, families map[string]*dto.MetricFamily) (lines, changes []string) {
	listed := map[string]bool{}
	for _, line := range page {
		m := metricRow.FindStringSubmatch(line)
		if m == nil || !checked(m[1]) {
			lines = append(lines, line)
			continue
		}
		name, help := m[1], m[4]
		if families[name] == nil || listed[name] {
			changes = append(changes, "- "+line)
			continue
		}
		listed[name] = true
		if ours(name) {
			help = families[name].GetHelp()
		}
		row := formatRow(name, families[name], help)
		if row != line {
			changes = append(changes, "- "+line, "+ "+row)
		}
		lines = append(lines, row)
	}
	for _, name := range slices.Sorted(maps.Keys(families)) {
		if ours(name) && !listed[name] {
			row := formatRow(name, families[name], families[name].GetHelp())
			lines = slices.Insert(lines, positionFor(name, lines), row)
			changes = append(changes, "+ "+row)
		}
	}
	return lines, changes
}

// positionFor places a new metric after the row whose name shares the longest prefix with it.
func positionFor(name string, lines []string) int {
	position, longest := len(lines), -1
	for i, line := range lines {
		m := metricRow.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		n := 0
		for n < min(len(name), len(m[1])) && name[n] == m[1][n] {
			n++
		}
		if n > longest {
			position, longest = i+1, n
		}
	}
	return position
}

func formatRow(name string, f *dto.MetricFamily, help string) string {
	cell := " "
	if names := labels(f); names != "" {
		cell = " `" + strings.ReplaceAll(names, ", ", "`, `") + "` "
	}
	return fmt.Sprintf("| `%s` | %s |%s| %s |", name, kind(f), cell, help)
}

func checked(name string) bool { return ours(name) || runtime.GOOS == "linux" }

func ours(name string) bool { return strings.HasPrefix(name, "ursula_") }

func kind(f *dto.MetricFamily) string { return strings.ToLower(f.GetType().String()) }

// labels lists a family's labels in the order of their names.
func labels(f *dto.MetricFamily) string {
	var names []string
	for _, m := range f.Metric {
		for _, l := range m.Label {
			if !slices.Contains(names, l.GetName()) {
				names = append(names, l.GetName())
			}
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
