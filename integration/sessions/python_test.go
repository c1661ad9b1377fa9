package sessions

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/integration/lib/deployment"
	"ursula/integration/lib/flaky"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/manual"
)

// TestPythonStores runs all cases in one process, because importing the frameworks takes seconds.
func TestPythonStores(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.Parallel(t)
	const secret = "a secret of the tests with 32 bytes or more"
	key, tokens := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(key, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "other")
	signed := harness.Start(t, harness.Config{Args: []string{"--auth=tokens", "--auth-tokens", tokens, "--url-key", key}})
	open := harness.Start(t, harness.Config{})
	target, err := url.Parse(open.URL())
	if err != nil {
		t.Fatal(err)
	}
	var requests atomic.Int64
	lossy := httptest.NewServer(flaky.WithFaults(target, func(*http.Request) flaky.Fault {
		if requests.Add(1)%7 == 0 {
			return flaky.LoseResponse
		}
		return flaky.Pass
	}))
	defer lossy.Close()
	env := []string{
		"URSULA_URL=" + open.URL(),
		"LOSSY_URL=" + lossy.URL,
		"SIGNED_URL=" + signed.URL(),
		"URL_SECRET=" + secret,
	}
	runPython(t, nil, env, "-m", "unittest", "claude_cases", "openai_cases", "wrapper_cases")
	if requests.Load() < 7 {
		t.Error("no response was lost")
	}
}

// pythonGuide saves the Python files of the guide, as they stand in the page, in a new directory.
func pythonGuide(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, block := range manual.Read(t, "docs/use/session-stores.md").Blocks {
		if block.Language != "python" {
			continue
		}
		name := strings.Fields(block.Text)[1] // its first line is "# NAME"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(block.Text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// runPython runs Python in an empty directory, with the guide's files, our package and the
// frameworks on its path, after the directories in first. It inherits no credentials or proxies,
// and the frameworks' telemetry is off.
func runPython(t *testing.T, first, env []string, args ...string) {
	t.Helper()
	frameworks := harness.Path(t, "bin", "python-agents")
	path := append(first, frameworks, harness.Path(t, "integration", "client", "python_modules"))
	for _, dir := range path {
		if _, err := os.Stat(dir); err != nil {
			t.Fatalf("%v: run `make e2e-tools`", err)
		}
	}
	path = append(path, pythonGuide(t), harness.Path(t, "edge", "python", "src"), harness.Path(t, "integration", "sessions"))
	cmd := exec.CommandContext(t.Context(), "python3", args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), t.Output(), t.Output()
	cmd.Env = append([]string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(),
		"PYTHONPATH=" + strings.Join(path, ":"), "PYTHONPYCACHEPREFIX=" + filepath.Join(frameworks, ".bytecode"),
		"OPENAI_AGENTS_DISABLE_TRACING=1", "OTEL_SDK_DISABLED=true", "AWS_EC2_METADATA_DISABLED=true",
		"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1", "DISABLE_TELEMETRY=1", "DISABLE_ERROR_REPORTING=1", "DISABLE_AUTOUPDATER=1",
	}, env...)
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
}

// TestPythonResumes has the real Claude Agent SDK resume a session on an empty disk, after a node
// is killed.
func TestPythonResumes(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	cluster := deployment.Cluster(t)
	killer := httptest.NewServer(cluster)
	defer killer.Close()
	runPython(t, []string{harness.Path(t, "bin", "python-claude-cli")}, []string{"URSULA_URL=" + cluster.URL()}, "-m", "claude_resume", killer.URL)
}
