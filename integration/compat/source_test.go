package compat

import (
	"bytes"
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

// checkOut returns the root of a release's source, with links to the third-party packages of this
// checkout.
func checkOut(t *testing.T, release harness.Released) string {
	root := harness.Source(t, release.Commit)
	const servers = "integration/bench/servers/node_modules"
	for _, dir := range []string{
		clientDir + "/node_modules", clientDir + "/python_modules", examplesDir + "/node_modules", sdkDir + "/node_modules", servers,
		"bin/python-relays",
	} {
		installed := harness.Path(t, dir)
		if _, err := os.Stat(filepath.Join(root, filepath.Dir(dir))); err != nil && dir == servers {
			dir = "integration/peer/node_modules" // its path up to release 0.8
		}
		entries, err := os.ReadDir(installed)
		if err != nil {
			t.Fatalf("%v: run `make node-modules python-modules`", err)
		}
		must(t, os.MkdirAll(filepath.Join(root, dir), 0o700))
		for _, entry := range entries {
			// Vite's caches contain the SDK, so they are not shared either.
			if name := entry.Name(); name != "@ursula" && !strings.HasPrefix(name, ".vite") {
				linkPackage(t, filepath.Join(installed, name), filepath.Join(root, dir, name))
			}
		}
	}
	// Up to release 0.9, the examples use version 6 of ai, and their tests import its files by
	// path.
	if examples := filepath.Join(root, examplesDir); usesAI6(t, examples) {
		relink(t, examples, "ai", clientDir)
	}
	linkEagerPython(t, root)
	flushAfterOpening(t, root)
	// Up to release 0.9, the configuration relies on vitest 4, which keeps the calls of mocks.
	command(t, harness.Path(t, clientDir), "cp", "examples.config.js", filepath.Join(root, clientDir))
	return root
}

// flushAfterOpening corrects a race in a test of releases 0.8 and 0.9. The test calls flush before
// its observer has made an edit, so the flush does not wait for that edit.
func flushAfterOpening(t *testing.T, root string) {
	path := filepath.Join(root, sdkDir, "test/opening.test.js")
	text, err := os.ReadFile(path)
	must(t, err)
	const flush = "  await provider.flush();\n  const encoded = emit"
	text = bytes.Replace(text, []byte(flush), []byte("  await provider.loaded;\n"+flush), 1)
	must(t, os.WriteFile(path, text, 0o600))
}

// linkEagerPython links the system's Python to where release 0.9 looks for one with eager tasks.
func linkEagerPython(t *testing.T, root string) {
	python := strings.TrimSpace(command(t, ".", "python3", "-c", "import sys; print(sys.executable)"))
	dir := filepath.Join(root, "bin/python-3.14/bin")
	must(t, os.MkdirAll(dir, 0o700))
	must(t, os.Symlink(python, filepath.Join(dir, "python3")))
}

// linkPackage links a package, or each one of an npm scope. It prefers the alias NAME-released,
// which exists if a release or its tests fail with the latest version, whatever the server does.
func linkPackage(t *testing.T, installed, link string) {
	if strings.HasPrefix(filepath.Base(installed), "@") {
		entries, err := os.ReadDir(installed)
		must(t, err)
		must(t, os.Mkdir(link, 0o700))
		for _, entry := range entries {
			linkPackage(t, filepath.Join(installed, entry.Name()), filepath.Join(link, entry.Name()))
		}
		return
	}
	if _, err := os.Stat(installed + "-released"); err == nil {
		installed += "-released"
	}
	must(t, os.Symlink(installed, link))
}

// relink gives a directory of a release the npm package that one of this checkout has.
func relink(t *testing.T, dir, name, from string) {
	link := filepath.Join(dir, "node_modules", name)
	must(t, os.Remove(link))
	must(t, os.Symlink(harness.Path(t, from, "node_modules", name), link))
}

// usesAI6 reports whether the npm package in a directory depends on version 6 of ai.
func usesAI6(t *testing.T, dir string) bool {
	manifest, err := os.ReadFile(filepath.Join(dir, "package.json"))
	must(t, err)
	return bytes.Contains(manifest, []byte(`"ai": "6.`))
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
	command(t, ".", "cp", filepath.Join(root, "cmd/ursula/server/client_test.go"), dir)
	helpers, err := os.ReadFile("testdata/process_test.go")
	must(t, err)
	// Up to release 0.8, the harness had another import path.
	if _, err := os.Stat(filepath.Join(root, "integration/harness")); err == nil {
		helpers = bytes.Replace(helpers, []byte("integration/lib/harness"), []byte("integration/harness"), 1)
	}
	must(t, os.WriteFile(filepath.Join(dir, "process_test.go"), helpers, 0o600))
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
