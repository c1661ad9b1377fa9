package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// prometheus scrapes the nodes and edges of a cluster every second, and evaluates the rules of
// infra/monitoring.
type prometheus struct{ url string }

func startPrometheus(t *testing.T, c *Cluster) prometheus {
	t.Helper()
	job := func(name string, nodes []*Node) any {
		var targets []string
		for _, node := range nodes {
			targets = append(targets, instance(node))
		}
		return map[string]any{"job_name": name, "static_configs": []any{map[string]any{"targets": targets}}}
	}
	config, err := json.Marshal(map[string]any{ // JSON is YAML
		"global":         map[string]string{"scrape_interval": "1s", "evaluation_interval": "1s"},
		"rule_files":     []string{harness.Path(t, "infra", "monitoring", "alerts.yaml")},
		"scrape_configs": []any{job("ursula", c.Nodes()), job("ursula-edge", c.Edges())},
	})
	file := filepath.Join(t.TempDir(), "prometheus.yaml")
	if err == nil {
		err = os.WriteFile(file, config, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	address := harness.Address(t, "127.0.0.1")
	p := prometheus{"http://" + address}
	harness.Daemon(t, func(ctx context.Context) error {
		_, err := harness.Get(ctx, nil, p.url+"/-/ready")
		return err
	}, "prometheus", "--config.file", file, "--storage.tsdb.path", "data", "--web.listen-address", address)
	return p
}

// instance is the label by which Prometheus knows a node.
func instance(node *Node) string { return strings.TrimPrefix(node.AdminURL(), "http://") }

// get decodes the data of a response of the API.
func (p prometheus) get(ctx context.Context, path string, data any) error {
	harness.Sleep(ctx, 250*time.Millisecond) // callers poll
	body, err := harness.Get(ctx, nil, p.url+"/api/v1/"+path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, &struct{ Data any }{data})
}

// awaitSamples waits until some servers were each scraped often enough for a rate, and are ready.
func (p prometheus) awaitSamples(t *testing.T, servers int) {
	t.Helper()
	query := url.QueryEscape(fmt.Sprintf("count(count_over_time(ursula_ready[5m]) >= 3 and ursula_ready == 1) == %d", servers))
	harness.Await(t, func(ctx context.Context) error {
		var data struct{ Result []any }
		if err := p.get(ctx, "query?query="+query, &data); err != nil || len(data.Result) > 0 {
			return err
		}
		return fmt.Errorf("not all of %d servers are scraped and ready", servers)
	})
}

// alert is one that is pending or firing.
type alert struct {
	Labels      struct{ Alertname, Instance string }
	Annotations struct{ Summary string }
	State       string
}

// alerts returns the alerts once every rule has been evaluated again. A rule that fails is an
// error.
func (p prometheus) alerts(t *testing.T) (all []alert) {
	t.Helper()
	since := time.Now()
	harness.Await(t, func(ctx context.Context) error {
		var data struct {
			Groups []struct {
				Rules []struct {
					Name, Health, LastError string
					LastEvaluation          time.Time
					Alerts                  []alert
				}
			}
		}
		if err := p.get(ctx, "rules", &data); err != nil || len(data.Groups) == 0 {
			return fmt.Errorf("no rules: %v", err)
		}
		all = nil
		for _, group := range data.Groups {
			for _, rule := range group.Rules {
				if rule.Health != "ok" || rule.LastEvaluation.Before(since) {
					return fmt.Errorf("%s is %s as of %v: %s", rule.Name, rule.Health, rule.LastEvaluation, rule.LastError)
				}
				all = append(all, rule.Alerts...)
			}
		}
		return nil
	})
	return all
}

// awaitFiring waits until an alert names a node.
func (p prometheus) awaitFiring(t *testing.T, name string, node *Node) {
	t.Helper()
	harness.Await(t, func(ctx context.Context) error {
		var data struct{ Alerts []alert }
		if err := p.get(ctx, "alerts", &data); err != nil || slices.ContainsFunc(data.Alerts, func(a alert) bool {
			return a.Labels.Alertname == name && a.State == "firing" &&
				a.Labels.Instance == instance(node) && strings.Contains(a.Annotations.Summary, instance(node))
		}) {
			return err
		}
		return fmt.Errorf("%s does not fire for node %d at %s: %+v", name, node.ID, instance(node), data.Alerts)
	})
}

// startWatched starts a cluster with an edge, and writes and reads through that, so that all
// metrics exist.
func startWatched(t *testing.T, s3 *s3server.Server) *Cluster {
	t.Helper()
	c := Start(t, Config{S3: s3, Edges: 1, Args: []string{"--groups", "3", "--cold-interval", "5s"}})
	awaitVerdict(t, c.Node(1), "\nhealthy\n")
	client := wire.NewPatient(c.Edges()[0].URL())
	for i := range 6 {
		name := fmt.Sprint("s", i)
		if reply, err := client.Create(t.Context(), name, []byte("x")); err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
		if reply, err := client.ReadAll(t.Context(), name); err != nil || !reply.OK() {
			t.Fatal(reply, err)
		}
	}
	return c
}

// A busy machine does make disks slow and requests fail, and rules remember that for minutes. So
// the test passes if one of several new Prometheus servers sees no alert. A rule that is wrong for
// healthy servers is wrong each time.
func TestAHealthyDeploymentHasNoAlert(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"disks", "S3"} {
		t.Run(store, func(t *testing.T) {
			harness.Parallel(t)
			var s3 *s3server.Server
			if store == "S3" {
				s3 = s3server.Start(t)
			}
			c := startWatched(t, s3)
			var alerts []alert
			for attempt := 0; attempt < 8 && (attempt == 0 || len(alerts) > 0); attempt++ {
				t.Run(fmt.Sprint(attempt), func(t *testing.T) {
					p := startPrometheus(t, c)
					p.awaitSamples(t, len(c.All()))
					if alerts = p.alerts(t); len(alerts) > 0 {
						t.Logf("%+v", alerts)
					}
				})
			}
			if len(alerts) > 0 {
				t.Errorf("pending or firing: %+v", alerts)
			}
		})
	}
}

// TestAlertRules runs the cases that need minutes, or earlier releases, on made-up series.
func TestAlertRules(t *testing.T) {
	t.Parallel()
	tests := harness.Path(t, "infra", "monitoring", "alerts_test.yaml")
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", tests).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
