package client

import (
	"context"
	"encoding/json"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"ursula/integration/credentials"
	"ursula/integration/deployment"
	"ursula/integration/flaky"
	"ursula/integration/harness"
)

// TestSDK runs the tests of edge/sdk in a project outside the checkout, against a cluster that wants credentials.
func TestSDK(t *testing.T) {
	harness.ParallelBusy(t)
	sdk := harness.Path(t, "edge", "sdk")
	project := installPacked(t, sdk)
	runIn(t, project, nil, filepath.Join(sdk, "node_modules", ".bin", "tsc"),
		"--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022", "types.ts")

	c := credentials.New(t)
	server := deployment.Cluster(t, append(flags(), c.Flags()...)...)
	target, _ := url.Parse(server.URL())
	proxy := flaky.New(target, loseEvery)
	env := []string{
		harness.URLVar + "=" + server.URL(), "URSULA_TEST_PROXY_URL=" + serve(t, proxy), "URSULA_TEST_CONTROL_URL=" + serve(t, controlOf(server, proxy, c)),
		"URSULA_TEST_TOKEN=" + c.Token, "URSULA_TEST_SECRET=" + c.Secret(), "URSULA_TEST_SDK=" + sdk, chromiumVar + "=" + chromium(t),
	}
	suites, _ := filepath.Glob(filepath.Join(project, "*.test.js"))
	for _, suite := range suites {
		runSuite(t, project, env, filepath.Base(suite))
	}
	if proxy.Lost() == 0 {
		t.Error("no response to an upload was lost")
	}
}

// runSuite requires that a file has tests, and that all of them pass.
func runSuite(t *testing.T, project string, env []string, file string) {
	t.Helper()
	report := runIn(t, project, env, "node", "--test-reporter=tap", file)
	if !regexp.MustCompile(`\n# pass [1-9]\d*\n# fail 0\n# cancelled 0\n# skipped 0\n# todo 0\n`).MatchString(report) {
		t.Fatalf("want all tests of %s to pass:\n%s", file, report)
	}
}

// installPacked returns a project with the tests, the result of npm pack, and only the packages that its manifest names.
func installPacked(t *testing.T, sdk string) string {
	project := t.TempDir()
	packed := filepath.Join(project, "node_modules", "@ursula", "sdk")
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.CopyFS(project, os.DirFS(filepath.Join(sdk, "test"))))
	check(os.WriteFile(filepath.Join(project, "package.json"), []byte(`{"type":"module"}`), 0o600))
	check(os.MkdirAll(packed, 0o700))
	runIn(t, sdk, nil, "npm", "pack", "--offline", "--ignore-scripts", "--pack-destination", project) // make has built it
	archives, _ := filepath.Glob(filepath.Join(project, "*.tgz"))
	runIn(t, packed, nil, "tar", append([]string{"--strip-components=1", "-xzf"}, archives...)...)
	for dirs := []string{packed}; len(dirs) > 0; dirs = dirs[1:] {
		var manifest struct{ Dependencies, PeerDependencies map[string]string }
		text, err := os.ReadFile(filepath.Join(dirs[0], "package.json"))
		check(err)
		check(json.Unmarshal(text, &manifest))
		for _, names := range []map[string]string{manifest.Dependencies, manifest.PeerDependencies} {
			for name := range names {
				dir := filepath.Join(project, "node_modules", name)
				if _, err := os.Stat(dir); err != nil {
					check(os.CopyFS(dir, os.DirFS(filepath.Join(sdk, "node_modules", name))))
					dirs = append(dirs, dir)
				}
			}
		}
	}
	return project
}

// runIn returns the output of a program that must succeed.
func runIn(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = dir, append(os.Environ(), env...), 10*time.Second
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, output)
	}
	return string(output)
}
