package terraform_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// versions has a version for each provider.
type versions map[string]string

// providerVersions returns the lowest versions that all examples accept, those that install.sh
// pins, and newer ones.
func providerVersions(t *testing.T) (older, tested, newer versions) {
	older, tested, newer = versions{"aws": "6.28.0", "random": "3.7.0"}, versions{}, versions{}
	pin := regexp.MustCompile(`terraform-provider-(\w+)\[version=((\d+)\.[\d.]+)`)
	for _, match := range pin.FindAllStringSubmatch(read(t, "integration/terraform/install.sh"), -1) {
		tested[match[1]], newer[match[1]] = match[2], match[3]+".999.0"
	}
	if len(tested) != len(older) {
		t.Fatalf("install.sh pins the providers %v", tested)
	}
	return older, tested, newer
}

// withProviders returns an empty workspace whose mirror has one program as each of some versions.
func withProviders(t *testing.T, program string, all ...versions) *workspace {
	top := t.TempDir()
	for _, v := range all {
		for name, version := range v {
			file := filepath.Join(top, "mirror/registry.terraform.io/hashicorp", name, version, runtime.GOOS+"_"+runtime.GOARCH, "terraform-provider-"+name)
			write(t, file, fmt.Sprintf("#!/bin/sh\nexec %q\n", program))
			if err := os.Chmod(file, 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}
	config := filepath.Join(top, "terraformrc")
	write(t, config, fmt.Sprintf("provider_installation {\n  filesystem_mirror {\n    path = %q\n  }\n}\n", filepath.Join(top, "mirror")))
	return &workspace{t: t, top: top, dir: top, env: append(isolated(unreachable), "TF_CLI_CONFIG_FILE="+config)}
}

// selects runs terraform init with a lock file of some versions.
func (w *workspace) selects(want, locked versions, args ...string) {
	w.t.Helper()
	lock, text := filepath.Join(w.dir, ".terraform.lock.hcl"), ""
	for name, version := range locked {
		text += fmt.Sprintf("provider \"registry.terraform.io/hashicorp/%s\" {\n  version = %q\n}\n", name, version)
	}
	write(w.t, lock, text)
	w.run(append([]string{"init", "-backend=false"}, args...)...)
	got, err := os.ReadFile(lock)
	for name, version := range want {
		if !regexp.MustCompile(name + `" {\s+version += "` + version + `"`).Match(got) {
			w.t.Errorf("%s, locked at %v, does not select %s %s: %v\n%s", w.dir, locked, name, version, err, got)
		}
	}
}

func TestExamplesKeepTheProvidersOfALockFile(t *testing.T) {
	t.Parallel()
	older, tested, newer := providerVersions(t)
	w := withProviders(t, "false", older, tested, newer)
	w.copyModules()
	_, override, _ := strings.Cut(read(t, "terraform/README.md"), "```hcl\n")
	override, _, _ = strings.Cut(override, "```")
	for _, example := range []string{"production", "single-node"} {
		w.dir = filepath.Join(w.top, "terraform/examples", example)
		for _, locked := range []versions{older, tested, newer} {
			w.selects(locked, locked)
		}
		write(t, filepath.Join(w.dir, "versions_override.tf"), override)
		w.selects(tested, newer, "-upgrade")
	}
}

// TestExamplesWarnOfUntestedProviders applies only the examples' check, so the small provider can
// stand in for both.
func TestExamplesWarnOfUntestedProviders(t *testing.T) {
	t.Parallel()
	check := read(t, "terraform/examples/production/tested.tf")
	if check != read(t, "terraform/examples/single-node/tested.tf") {
		t.Error("the examples differ in tested.tf")
	}
	programs, _ := filepath.Glob(filepath.Join(installed(t, "tools/plugins"), "*/hashicorp/random/*/*/terraform-provider-*"))
	if len(programs) != 1 {
		t.Fatalf("the provider random is %q", programs)
	}
	older, tested, newer := providerVersions(t)
	w := withProviders(t, programs[0], older, tested, newer)
	write(t, filepath.Join(w.dir, "tested.tf"), check)
	write(t, filepath.Join(w.dir, "main.tf"), "provider \"aws\" {}\nprovider \"random\" {}\n")
	for _, locked := range []versions{tested, newer, {"aws": tested["aws"], "random": older["random"]}} {
		w.selects(locked, locked)
		for _, args := range [][]string{{"plan", "-no-color"}, {"apply", "-no-color", "-auto-approve"}} {
			out := strings.Join(strings.Fields(w.run(args...)), " ")
			if strings.Contains(out, "Warning:") == maps.Equal(locked, tested) {
				t.Errorf("%s with %v: %s", args[0], locked, out)
			}
			for name, version := range locked {
				if strings.Contains(out, fmt.Sprintf("%s %s (tested: %s)", name, version, tested[name])) == (version == tested[name]) {
					t.Errorf("%s with %s %s: %s", args[0], name, version, out)
				}
			}
		}
	}
}
