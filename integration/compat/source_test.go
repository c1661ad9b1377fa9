package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// Directories in a checkout.
const (
	clientDir   = "integration/client"
	examplesDir = "docs/examples"
	sdkDir      = "edge/sdk"
)

// checkOut returns the root of the last release's source, with links to the third-party packages of
// this checkout.
func checkOut(t *testing.T) string {
	root := harness.Source(t, harness.LastRelease().Commit)
	for _, dir := range []string{
		clientDir + "/node_modules", clientDir + "/python_modules", examplesDir + "/node_modules", sdkDir + "/node_modules",
		"integration/bench/servers/node_modules", "bin/python-relays",
	} {
		installed := harness.Path(t, dir)
		entries, err := os.ReadDir(installed)
		if err != nil {
			t.Fatalf("%v: run `make node-modules python-modules`", err)
		}
		must(t, os.MkdirAll(filepath.Join(root, dir), 0o700))
		for _, entry := range entries {
			// Vite's caches contain the SDK, so they are not shared either.
			if name := entry.Name(); name != "@ursula" && !strings.HasPrefix(name, ".vite") {
				must(t, os.Symlink(filepath.Join(installed, name), filepath.Join(root, dir, name)))
			}
		}
	}
	return root
}

// buildSDK compiles the SDK of a release, whose types were checked when it was made.
func buildSDK(t *testing.T, root string) {
	command(t, filepath.Join(root, sdkDir), "node_modules/.bin/tsc", "--noCheck")
}

// installSDK gives the examples of one checkout a copy of the built SDK of another.
func installSDK(t *testing.T, from, to string) {
	target := filepath.Join(to, examplesDir, "node_modules/@ursula/sdk")
	must(t, os.MkdirAll(target, 0o700))
	command(t, filepath.Join(from, sdkDir), "cp", "-R", "package.json", "dist", target)
}

// isolateGoClientTests returns a new package with a release's tests of the Go client against a
// server. In their own package, they would start that release's server inside the test process.
func isolateGoClientTests(t *testing.T, root string) string {
	dir := filepath.Join(root, "integration/goclient")
	must(t, os.Mkdir(dir, 0o700))
	command(t, ".", "cp", filepath.Join(root, "cmd/ursula/server/client_test.go"), "testdata/process_test.go", dir)
	return dir
}

// command returns the output of a program that must succeed.
func command(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
	return string(output)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
