package sessions

import (
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/deployment"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/manual"
)

// TestTypeScriptStore runs the conformance suite of the Claude Agent SDK, and our own cases.
func TestTypeScriptStore(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.Parallel(t)
	project, server := nodeProject(t, "."), harness.Start(t, harness.Config{})
	fake := "URSULA_TEST_FAKE_CLAUDE=" + harness.Path(t, "integration", "sessions", "fake_claude.py")
	for _, suite := range []string{"conformance", "store", "mirror"} {
		t.Run(suite, func(t *testing.T) { runNode(t, project, suite, "URSULA_URL="+server.URL(), fake) })
	}
}

// TestLanguagesShareSessions has each language list, load and extend the other's sessions.
func TestLanguagesShareSessions(t *testing.T) {
	harness.Parallel(t)
	project, server := nodeProject(t, "."), harness.Start(t, harness.Config{})
	url := "URSULA_URL=" + server.URL()
	runNode(t, project, "shared", url, "URSULA_TEST_PHASE=before")
	runPython(t, nil, []string{url}, "-m", "claude_shared")
	runNode(t, project, "shared", url, "URSULA_TEST_PHASE=after")
}

// TestTypeScriptResumes has the real Claude Agent SDK resume a session on an empty disk, after a
// node is killed.
func TestTypeScriptResumes(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	cluster := deployment.Cluster(t)
	killer := httptest.NewServer(cluster)
	defer killer.Close()
	runNode(t, nodeProject(t, "long"), "resume", "URSULA_URL="+cluster.URL(), "URSULA_TEST_CONTROL_URL="+killer.URL)
}

// nodeProject returns a directory with the tests, the guide's files, our SDK, and the framework
// that is installed in the directory installed. Our SDK is a copy, because it must find the
// framework beside itself.
func nodeProject(t *testing.T, installed string) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%v: run `make e2e-tools`", err)
		}
	}
	project, sdk := t.TempDir(), harness.Path(t, "edge", "sdk")
	modules, own := filepath.Join(project, "node_modules"), filepath.Join(project, "node_modules", "@ursula", "sdk")
	check(os.CopyFS(project, os.DirFS("typescript")))
	check(os.WriteFile(filepath.Join(project, "package.json"), []byte(`{"type":"module"}`), 0o600))
	check(os.CopyFS(filepath.Join(own, "dist"), os.DirFS(filepath.Join(sdk, "dist"))))
	for _, block := range manual.Read(t, "docs/use/session-stores.md").Blocks {
		if block.Language == "js" { // its first line is "// NAME"
			check(os.WriteFile(filepath.Join(project, strings.Fields(block.Text)[1]), []byte(block.Text), 0o600))
		}
	}
	link := func(from, dir, name string) {
		t.Helper()
		_, err := os.Stat(filepath.Join(from, name))
		check(err)
		check(os.Symlink(filepath.Join(from, name), filepath.Join(dir, name)))
	}
	link(sdk, own, "package.json")
	for _, name := range []string{"@durable-streams", "eventsource-parser", "typescript"} {
		link(filepath.Join(sdk, "node_modules"), modules, name)
	}
	link(harness.Path(t, "integration", "sessions", installed, "node_modules"), modules, "@anthropic-ai")
	return project
}

// runNode requires that a suite has tests, and that all pass. It inherits no credentials or
// proxies, and the framework's telemetry is off.
func runNode(t *testing.T, project, suite string, env ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "node", "--test-reporter=tap", suite+".test.js")
	cmd.Dir = project
	cmd.Env = append([]string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "TMPDIR=" + t.TempDir(), "OTEL_SDK_DISABLED=true", "AWS_EC2_METADATA_DISABLED=true",
		"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1", "DISABLE_TELEMETRY=1", "DISABLE_ERROR_REPORTING=1", "DISABLE_AUTOUPDATER=1",
	}, env...)
	report, err := cmd.CombinedOutput()
	passed := regexp.MustCompile(`\n# pass ([1-9]\d*)\n# fail 0\n# cancelled 0\n# skipped 0\n`).FindSubmatch(report)
	if err != nil || passed == nil {
		t.Fatalf("want all tests of %s to pass: %v\n%s", suite, err, report)
	}
	t.Logf("%s: %s passed", suite, passed[1])
}
