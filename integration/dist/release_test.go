// Package dist_test proves what `make dist` builds: that two builds are equal,
// and that the program of each architecture, the image and the Debian package serve streams.
// It also installs the server and the clients as users do, and checks the order of versions.
// The services of the Compose file run as processes.
//
// Only a long run builds twice, and for arm64. It builds the working tree as it is, and does not
// touch its ./dist.
package dist_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const (
	version = "1.2.3-t1800000000.g0123456789ab"
	epoch   = 1800000000 // the time of commits
)

// TestRelease is one test, because all of it needs the same minutes of building.
func TestRelease(t *testing.T) {
	// The build is below a space, but the scripts of the other subtests get a plain path.
	built, tree := build(t, belowSpace(t, copyTree(t))), filepath.Join(t.TempDir(), "tree")
	if err := os.Rename(filepath.Dir(built), tree); err != nil {
		t.Fatal(err)
	}
	dist := filepath.Join(tree, "dist")
	t.Run("is the same in another folder", func(t *testing.T) {
		testtier.LongOnly(t)
		run(t, "diff", "--recursive", dist, build(t, copyTree(t)))
	})
	t.Run("has checksums of all files", func(t *testing.T) {
		said := run(t, "sh", "-c", "cd "+dist+" && sha256sum --check --strict SHA256SUMS")
		if files, err := os.ReadDir(dist); err != nil || strings.Count(said, ": OK\n") != len(files)-1 {
			t.Errorf("%v, of %d files these have one:\n%s", err, len(files), said)
		}
	})
	t.Run("has one version", func(t *testing.T) {
		if got := shell(t, dist, "dpkg-deb --field *amd64.deb Version"); got != strings.Replace(version, "-", "~", 1) {
			t.Errorf("the Debian package has %s", got)
		}
		shell(t, dist, `tar -xOf "ursula-chart-$1.tgz" ursula/Chart.yaml | grep -Fx "version: $1"`, version)
	})
	t.Run("upgrades the SDK", func(t *testing.T) { installsFromPackages(t, dist) })
	t.Run("installs the wheel", func(t *testing.T) { installsWheel(t, dist) })
	t.Run("serves on "+awsArch(), func(t *testing.T) { serves(t, file(dist, awsArch(), "")) })
	t.Run("starts as a Lambda function", func(t *testing.T) { startsAsFunction(t, dist) })
	t.Run("serves in a container", func(t *testing.T) { servesInContainer(t, file(dist, "amd64", ".image.tar")) })
	t.Run("goes into a registry", func(t *testing.T) { goesIntoARegistry(t, dist) })
	t.Run("serves under systemd", func(t *testing.T) { servesUnderSystemd(t, file(dist, "amd64", ".deb")) })
}

// awsArch is the architecture of the files that stand for those on AWS, where it is arm64.
func awsArch() string { return testtier.Scale("amd64", "arm64") }

// launcher is the program that runs those of awsArch.
func launcher() string { return testtier.Scale("env", "qemu-aarch64") }

// file is the path of a file that make dist makes for an architecture.
func file(dist, arch, suffix string) string {
	return filepath.Join(dist, "ursula-"+version+"-linux-"+arch+suffix)
}

func TestMakeInstall(t *testing.T) {
	tree, prefix := belowSpace(t, copyTree(t)), filepath.Join(t.TempDir(), "my team's programs")
	run(t, "make", "--directory", tree, "install", "PREFIX="+prefix, "VERSION="+version)
	if err := os.RemoveAll(tree); err != nil {
		t.Fatal(err)
	}
	appends(t, startInstalled(t, prefix, version))
}

// build runs make dist in a copy of the working tree, and returns the folder that it fills.
func build(t *testing.T, tree string) string {
	t.Helper()
	shell(t, tree, `ln -s "$1" edge/sdk/node_modules`, sdkModules(t))
	shell(t, tree, `mkdir bin; cp -R "$1" bin`, pythonBuildTools(t))
	commit(t, tree, epoch)
	args := []string{"--directory", tree, "dist", "VERSION=" + version, "--old-file", "edge/sdk/node_modules/.package-lock.json"}
	if !testtier.IsLong() {
		args = append(args, "DIST_ARCHS=amd64")
	}
	run(t, "make", args...)
	if changes := shell(t, tree, "git status --porcelain"); changes != "" {
		t.Errorf("make dist changes the tree:\n%s", changes)
	}
	return filepath.Join(tree, "dist")
}

// copyTree returns a copy of the working tree, without git's history and ignored files.
func copyTree(t *testing.T) string {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	tree := t.TempDir()
	run(t, "bash", "-c", `set -o pipefail
		git -C "$0" ls-files -z --cached --others --exclude-standard |
		    tar --create --directory "$0" --null --files-from - --ignore-failed-read | tar --extract --directory "$1"`, root, tree)
	return tree
}

// belowSpace moves a tree to a path with a space and a quote. The test fails if the folder that the
// path names up to the space is gone at its end.
func belowSpace(t *testing.T, tree string) string {
	t.Helper()
	parent := t.TempDir()
	moved, bystander := filepath.Join(parent, "My team's projects"), filepath.Join(parent, "My")
	if err := errors.Join(os.Rename(tree, moved), os.Mkdir(bystander, 0o755)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := os.Stat(bystander); err != nil {
			t.Errorf("a folder outside the checkout was deleted: %v", err)
		}
	})
	return moved
}

func serves(t *testing.T, program string) {
	if said := run(t, launcher(), program, "version"); !strings.HasPrefix(said, "ursula "+version+" (") {
		t.Errorf("it calls itself %q", said)
	}
	server := harness.Start(t, harness.Config{Binary: script(t, "exec "+launcher()+" "+program+` "$@"`), OwnListeners: true})
	appends(t, server)
}

// servesUnderSystemd says in service.sh what it does.
func servesUnderSystemd(t *testing.T, debian string) {
	rootOnly(t)
	folder := t.TempDir()
	if err := os.Link(debian, filepath.Join(folder, "ursula.deb")); err != nil {
		t.Fatal(err)
	}
	said, err := exec.Command("./machine.sh", folder, "service.sh").CombinedOutput()
	if failed := new(exec.ExitError); errors.As(err, &failed) && failed.ExitCode() == 3 {
		t.Skipf("systemd does not run in a container here: %s", said)
	}
	if err != nil {
		t.Fatalf("%v:\n%s", err, said)
	}
}

// appends creates a stream, appends to it, and reads it.
func appends(t *testing.T, server *harness.Server) {
	t.Helper()
	url := server.URL() + "/v1/stream/first"
	request(t, http.MethodPut, url, "Hello, ")
	request(t, http.MethodPost, url, "stream!")
	if got := request(t, http.MethodGet, url, ""); got != "Hello, stream!" {
		t.Errorf("the stream has %q", got)
	}
}

func request(t *testing.T, method, url, body string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "text/plain")
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	said, err := io.ReadAll(reply.Body)
	if err != nil || reply.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: %s %v %s", method, reply.Status, err, said)
	}
	return string(said)
}

// run runs a program to its end, and returns what it prints. It ends the test if the program fails.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

// script makes a program of a line for the shell.
func script(t *testing.T, line string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+line+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func rootOnly(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root may change the root directory of a process")
	}
}

// TestMachinesHaveTheSameService compares the service of the package with the copy in the module of
// Terraform, which must hold all files that machines need.
func TestMachinesHaveTheSameService(t *testing.T) {
	run(t, "diff", "../../infra/release/ursula.service", "../../terraform/modules/nodes/boot/ursula.service")
}
