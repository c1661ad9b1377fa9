package earlier

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// breakingSetting is a setting that the last release accepts and this one refuses, with its upgrade
// step. Both are lines of the settings file, or variables.
type breakingSetting struct {
	old, step string
	refusal   string
	nodesOnly bool
}

const insecurePort = "URSULA_CLUSTER_INSECURE=true"

func breakingSettings() []breakingSetting {
	return []breakingSetting{
		{old: "", step: insecurePort, refusal: insecurePort, nodesOnly: true},
		{old: "", step: `policy = "policy.toml"`, refusal: "needs a policy"},
		{old: `shed-at = 0.6`, step: `evict-at = 0.6`, refusal: "use evict-at"},
		{old: "pprof = false\nPPROF = false", step: `pprof = false`, refusal: "given twice"},
		{old: `url-key = "cr.key"`, step: `url-key = "lf.key"`, refusal: "cr.key"},
		{old: `auth-tokens = "~/tokens.toml"`, step: `auth-tokens = "./~/tokens.toml"`, refusal: "~"},
	}
}

// These policies break too. Each replaces the step that adds a policy.
const (
	ambiguousPolicy  = `policy = "ambiguous.toml"`
	decomposedPolicy = `policy = "decomposed.toml"`
)

// environmentOf writes a settings file with the lines, and returns the variables of a server that
// has them.
func environmentOf(t *testing.T, lines []string) []string {
	path := filepath.Join(t.TempDir(), "ursula.toml")
	env := []string{"URSULA_CONFIG=" + path}
	text := "auth = 'jwt'\nauth-issuer = 'http://127.0.0.1:1'\nauth-audience = 'streams'\n"
	for _, line := range lines {
		if strings.HasPrefix(line, "URSULA_") {
			env = append(env, line)
		} else {
			text += line + "\n"
		}
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return env
}

// writeAccessFiles fills a new working directory, and returns the header of a client.
func writeAccessFiles(t *testing.T) wire.Field {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("~", 0o700); err != nil {
		t.Fatal(err)
	}
	const rule = "[[allow]]\nsubject = 'backend'\nmay = ['read', 'create', 'append']\nstreams = ['**']\n"
	keys := strings.Repeat("a", 40) + "\n" + strings.Repeat("b", 40) + "\n"
	for name, text := range map[string]string{
		"ambiguous.toml":  rule,
		"policy.toml":     rule + "credential = 'token'\n",
		"decomposed.toml": strings.Replace(rule, "'**'", "'**', 'cafe\u0301'", 1) + "credential = 'token'\n",
		"cr.key":          strings.ReplaceAll(keys, "\n", "\r"),
		"lf.key":          keys,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	token := harness.Command(t, nil, "token", "new", "--file", "./~/tokens.toml", "--subject", "backend")
	return wire.Field{Name: "Authorization", Value: "Bearer " + strings.TrimSpace(token)}
}

// TestEverySettingThatBreaksHasAStep follows docs/operate/upgrading.md with a cluster of the last
// release that has all such settings.
func TestEverySettingThatBreaksHasAStep(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release := harness.Earlier(t)
	if !harness.InOwnNetwork(t) {
		return
	}
	token := writeAccessFiles(t)
	var old, steps []string
	for _, s := range breakingSettings() {
		old, steps = append(old, s.old), append(steps, s.step)
	}
	flags := func(id int) []string {
		return []string{"--groups", "2", "--node-id", fmt.Sprint(id), "--cluster-listen", fmt.Sprintf("192.0.2.%d:5437", id),
			"--peers", "1=192.0.2.1:5437,2=192.0.2.2:5437,3=192.0.2.3:5437"}
	}
	var nodes []*harness.Server
	for i, lines := range [][]string{old, append(slices.Clone(old), decomposedPolicy), append(slices.Clone(old), ambiguousPolicy)} {
		nodes = append(nodes, harness.Launch(t, harness.Config{Binary: release, Args: flags(i + 1), Env: environmentOf(t, lines)}))
	}
	requireStream := func(method string, node *harness.Server) {
		t.Helper()
		node.AwaitReady()
		harness.Await(t, func(ctx context.Context) error {
			if reply, err := wire.New(node.URL()).Do(ctx, method, "kept", nil, token); err != nil || !reply.OK() {
				return fmt.Errorf("%s: %v, %v", method, reply, err)
			}
			return nil
		})
	}
	requireStream(http.MethodPut, nodes[0])

	// The check names each step that is missing, beside the running node.
	check := func(lines []string, refusal string, nodesOnly bool) {
		t.Helper()
		env := append(environmentOf(t, lines), "URSULA_COLD=s3://bucket/cold", "URSULA_S3_REGION=eu-central-1")
		for i, role := range [][]string{append([]string{"serve", "--data", nodes[0].Dir()}, flags(1)...), {"edge", "--nodes", "192.0.2.1:5437"}, {"lambda"}} {
			output, err := harness.TryCommand(t.Context(), env, append([]string{"config", "check"}, role...)...)
			if refused := refusal != "" && (i == 0 || !nodesOnly); (err != nil) != refused || refused && !strings.Contains(output, refusal) {
				t.Errorf("the check of %s with %q printed %q, want %q", role[0], lines, output, refusal)
			}
		}
	}
	for i, s := range breakingSettings() {
		check(slices.Replace(slices.Clone(steps), i, i+1, s.old), s.refusal, s.nodesOnly)
	}
	check(slices.Replace(slices.Clone(steps), 1, 2, ambiguousPolicy), `add credential = "token"`, false)
	check(slices.Replace(slices.Clone(steps), 1, 2, decomposedPolicy), "composed form", false)
	check(steps, "", false)

	// The last release runs after all steps.
	for _, node := range nodes {
		node.WithEnv(environmentOf(t, steps)...)
	}
	nodes[2].Kill()
	nodes[2].Relaunch()
	requireStream(http.MethodGet, nodes[2])

	upgradeWithRollout(t, nodes)
	for _, node := range nodes {
		requireStream(http.MethodGet, node)
	}
}

// upgradeWithRollout restarts nodes without certificates with this build.
func upgradeWithRollout(t *testing.T, nodes []*harness.Server) {
	var admins []string
	for _, node := range nodes {
		node.AwaitReady()
		admins = append(admins, node.AdminURL())
	}
	ctl := func(env []string, args ...string) (string, error) {
		return harness.TryCommand(t.Context(), env, slices.Concat([]string{"ctl"}, args, []string{"--admin", strings.Join(admins, ","), "--secret-file", nodes[0].AdminSecret()})...)
	}
	if _, err := ctl(nil, "rollout", "plan"); err != nil {
		t.Fatal(err)
	}
	output, err := ctl(nil, "rollout", "run", "--yes", "--timeout", "1m")
	if err == nil || !strings.Contains(output, insecurePort) || strings.Contains(output, "drain node") {
		t.Fatalf("a rollout without the variable printed %s", output)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var supervisors sync.WaitGroup
	defer supervisors.Wait()
	defer cancel()
	for _, node := range nodes {
		supervisors.Go(func() {
			select {
			case <-node.Exited():
				if err := node.WithBinary("").Revive(t.Context()); err != nil {
					t.Error(err)
				}
			case <-ctx.Done():
			}
		})
	}
	if _, err := ctl([]string{insecurePort}, "rollout", "resume", "--yes"); err != nil {
		t.Fatal(err)
	}
	if status, _ := ctl(nil, "cluster", "status"); !strings.Contains(status, "warning: the cluster port has no certificates") {
		t.Errorf("the status has no warning: %s", status)
	}
}
