package terraform_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

func read(t *testing.T, file string) string {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestMetricsExist looks up the metrics that the collector keeps. It sends no labels as dimensions,
// because CloudWatch bills each combination. So only the metrics of alarms may have labels: an
// alarm takes the worst value, and a chart would average them.
func TestMetricsExist(t *testing.T) {
	_, charted, _ := strings.Cut(read(t, "terraform/modules/telemetry/variables.tf"), `variable "metrics"`)
	charted, _, _ = strings.Cut(charted, "]")
	documented := read(t, "docs/reference/metrics.md")
	for list, labels := range map[string]string{charted: "", read(t, "terraform/modules/telemetry/health.tf"): "(`\\w+` )?"} {
		names := regexp.MustCompile(`"(ursula_\w+)"`).FindAllStringSubmatch(list, -1)
		if len(names) == 0 {
			t.Fatal("no metrics are listed")
		}
		for _, name := range names {
			if !regexp.MustCompile("\\| `" + name[1] + "` \\| \\w+ \\| " + labels + "\\|").MatchString(documented) {
				t.Errorf("docs/reference/metrics.md has no %s, or it has labels", name[1])
			}
		}
	}
}

// testSettings has the program check the settings that cluster.json has for the nodes.
func testSettings(t *testing.T, state []resource) {
	var cluster struct {
		Serve map[string]string `json:"serve"`
	}
	for _, r := range state {
		if r.Address == "module.nodes.aws_s3_object.cluster" {
			if err := json.Unmarshal([]byte(r.text("content")), &cluster); err != nil {
				t.Fatal(err)
			}
		}
	}
	args := []string{"config", "print", "--listen", "0.0.0.0:4437"}
	for key, value := range cluster.Serve {
		args = append(args, "--"+key+"="+value)
	}
	if printed := harness.Command(t, nil, args...); !strings.Contains(printed, `auth = "tokens"`) {
		t.Errorf("clients need no credential:\n%s", printed)
	}
}
