package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// TestEveryAlertIsASymptom checks that the index for incidents has a row for each alert, with the
// alert's severity and a link to its runbook.
func TestEveryAlertIsASymptom(t *testing.T) {
	harness.Parallel(t)
	rules, err := os.ReadFile(filepath.Join(root, "infra/monitoring/alerts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	alerts := regexp.MustCompile(`(?s)- alert: (\w+).*?severity: (\w+).*?runbook: docs/operate/(\S+)`).FindAllStringSubmatch(string(rules), -1)
	if want := strings.Count(string(rules), "- alert: "); len(alerts) != want {
		t.Fatalf("found the severity and runbook of %d of %d alerts", len(alerts), want)
	}
	index := Read(t, "docs/operate/symptoms.md").Prose
	for _, alert := range alerts {
		name, severity, runbook := alert[1], alert[2], alert[3]
		row := regexp.QuoteMeta("| `"+name+"` | "+severity+" | ") + ".*" + regexp.QuoteMeta("]("+runbook+")")
		if !regexp.MustCompile(row).MatchString(index) {
			t.Errorf("docs/operate/symptoms.md lacks a row for %s, with the severity %s and a link to %s", name, severity, runbook)
		}
	}
}
