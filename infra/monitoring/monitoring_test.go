// Package monitoring checks the dashboards and alert rules of this folder, which has no other
// code: Prometheus must be able to read them, each metric and label must be exported, and each
// alert must name a section of the documentation.
//
// What is exported stands in docs/reference/metrics.md, which a test of infra/otel compares with a
// scrape.
package monitoring

import (
	"encoding/json"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// guide is the page with the scrape configuration.
const guide = "../../docs/operate/monitoring.md"

// ofTargets are the labels that Prometheus adds, by the configuration in the guide.
var ofTargets = []string{"cluster", "instance", "job"}

// exported returns the labels of each series that a server, its agent or Prometheus makes.
func exported(t *testing.T) map[string][]string {
	t.Helper()
	series := map[string][]string{"up": nil}
	for _, m := range regexp.MustCompile(`# TYPE (\w+) `).FindAllStringSubmatch(read(t, "../../cmd/ursula/agentcmd/metrics.go"), -1) {
		series[m[1]] = nil
	}
	row := regexp.MustCompile("(?m)^\\| `([a-z0-9_]+)` \\| (counter|gauge|histogram|summary) \\| (.*?) ?\\| ")
	for _, m := range row.FindAllStringSubmatch(read(t, "../../docs/reference/metrics.md"), -1) {
		var names []string
		for _, label := range regexp.MustCompile("`(.+?)`").FindAllStringSubmatch(m[3], -1) {
			names = append(names, label[1])
		}
		if m[2] != "histogram" {
			series[m[1]] = names
			continue
		}
		series[m[1]+"_count"], series[m[1]+"_sum"] = names, names
		series[m[1]+"_bucket"] = append([]string{"le"}, names...)
	}
	if len(series) < 100 {
		t.Fatalf("docs/reference/metrics.md lists %d series", len(series))
	}
	return series
}

// check reports what an expression asks for that nobody exports.
func check(t *testing.T, series map[string][]string, where, text string) {
	t.Helper()
	expression, err := parser.NewParser(parser.Options{}).ParseExpr(text)
	if err != nil {
		t.Errorf("%s: %v", where, err)
		return
	}
	parser.Inspect(expression, func(node parser.Node, _ []parser.Node) error {
		switch n := node.(type) {
		case *parser.VectorSelector:
			known, found := series[n.Name]
			if !found {
				t.Errorf("%s: nobody exports %s", where, n.Name)
			}
			for _, m := range n.LabelMatchers {
				checkLabel(t, where, m.Name, append(known, labels.MetricName))
			}
		case *parser.AggregateExpr:
			known := selected(series, n.Expr)
			for _, name := range n.Grouping {
				checkLabel(t, where, name, known)
			}
		}
		return nil
	})
}

func checkLabel(t *testing.T, where, name string, known []string) {
	t.Helper()
	if !slices.Contains(known, name) && !slices.Contains(ofTargets, name) {
		t.Errorf("%s: there is no label %s", where, name)
	}
}

// selected returns the labels of all series in an expression.
func selected(series map[string][]string, e parser.Expr) (known []string) {
	parser.Inspect(e, func(node parser.Node, _ []parser.Node) error {
		if n, ok := node.(*parser.VectorSelector); ok {
			known = append(known, series[n.Name]...)
		}
		return nil
	})
	return known
}

// alertRules reads the rules as Prometheus does.
func alertRules(t *testing.T) []rulefmt.RuleGroup {
	t.Helper()
	groups, errs := rulefmt.Parse([]byte(read(t, "alerts.yaml")), false, model.LegacyValidation, parser.NewParser(parser.Options{}), slog.New(slog.DiscardHandler))
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	return groups.Groups
}

func TestAlerts(t *testing.T) {
	series := exported(t)
	for _, group := range alertRules(t) {
		for _, rule := range group.Rules {
			check(t, series, rule.Alert, rule.Expr)
			page, section, _ := strings.Cut(rule.Annotations["runbook"], "#")
			if !slices.Contains(sections(read(t, "../../"+page)), section) {
				t.Errorf("%s: there is no section %q", rule.Alert, rule.Annotations["runbook"])
			}
			if severity := rule.Labels["severity"]; severity != "page" && severity != "ticket" || rule.Annotations["summary"] == "" {
				t.Errorf("%s: severity %q, summary %q", rule.Alert, severity, rule.Annotations["summary"])
			}
		}
	}
}

// TestConditionsFireInTime adds up what the rules and the guide make of the two minutes in which an
// alert must name a sick node.
func TestConditionsFireInTime(t *testing.T) {
	const detection, goal = 30 * time.Second, 2 * time.Minute // docs/operate/node-health.md
	scrape, err := time.ParseDuration(regexp.MustCompile(`scrape_interval: (\w+)`).FindStringSubmatch(read(t, guide))[1])
	if err != nil {
		t.Fatal(err)
	}
	scrape = max(scrape, time.Minute) // the default of Prometheus
	rules := 0
	for _, group := range alertRules(t) {
		for _, rule := range group.Rules {
			if !strings.HasPrefix(rule.Expr, "max_over_time(ursula_node_condition") {
				continue
			}
			rules++
			if took := detection + scrape + time.Duration(group.Interval+rule.For); group.Interval == 0 || took > goal {
				t.Errorf("%s takes %v, with the interval %v", rule.Alert, took, group.Interval)
			}
		}
	}
	if rules != 3 {
		t.Errorf("%d rules are about conditions", rules)
	}
}

// TestTerraform checks the metrics that the modules for AWS keep, show and watch.
func TestTerraform(t *testing.T) {
	series, found := exported(t), 0
	err := filepath.WalkDir("../../terraform", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".tf" {
			return err
		}
		for _, m := range regexp.MustCompile(`"(ursula_\w+)"`).FindAllStringSubmatch(read(t, path), -1) {
			found++
			if _, known := series[m[1]]; !known {
				t.Errorf("%s: nobody exports %s", path, m[1])
			}
		}
		return nil
	})
	if err != nil || found == 0 {
		t.Errorf("%d metrics, %v", found, err)
	}
}

// sections returns the anchors of a page's headings.
func sections(page string) (anchors []string) {
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(page, -1) {
		text := regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		anchors = append(anchors, strings.ReplaceAll(text, " ", "-"))
	}
	return anchors
}

// dashboard is what the checks need of Grafana's format.
type dashboard struct {
	UID, Title string
	Templating struct {
		List []struct{ Name, Type, Query string }
	}
	Panels []struct {
		ID                       int
		Type, Title, Description string
		Targets                  []struct{ Expr string }
	}
}

// TestDashboards checks the queries of all panels and variables.
func TestDashboards(t *testing.T) {
	files, err := filepath.Glob("dashboards/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no dashboards: %v", err)
	}
	series, seen := exported(t), map[string]bool{}
	for _, file := range files {
		var d dashboard
		if err := json.Unmarshal([]byte(read(t, file)), &d); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if d.UID == "" || seen[d.UID] || len(d.Panels) == 0 {
			t.Errorf("%s: id %q, %d panels", file, d.UID, len(d.Panels))
		}
		seen[d.UID] = true
		for _, v := range d.Templating.List {
			if m := regexp.MustCompile(`^label_values\((.+), (\w+)\)$`).FindStringSubmatch(v.Query); m != nil {
				check(t, series, file+": $"+v.Name, "count by ("+m[2]+") ("+filled(m[1])+")")
			} else if v.Type != "datasource" {
				t.Errorf("%s: $%s has the query %q", file, v.Name, v.Query)
			}
		}
		for _, p := range d.Panels {
			if p.Type != "row" && len(p.Targets) == 0 || p.Title == "" {
				t.Errorf("%s: panel %d, %q, has no query, or no title", file, p.ID, p.Title)
			}
			for _, target := range p.Targets {
				check(t, series, file+": "+p.Title, filled(target.Expr))
			}
		}
	}
}

// filled puts values in the place of Grafana's variables.
func filled(expression string) string {
	return strings.NewReplacer("$__rate_interval", "5m", "$__range", "1h", "$cluster", ".*", "$instance", ".*").Replace(expression)
}
