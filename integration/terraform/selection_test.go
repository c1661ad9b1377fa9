package terraform_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// TestExamplesSelectTheTestedProviders lets Terraform choose among empty providers: an older one,
// the one that install.sh pins, and a newer one.
func TestExamplesSelectTheTestedProviders(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	older, tested, newer := map[string]string{"aws": "6.28.0", "random": "3.7.0"}, map[string]string{}, map[string]string{}
	pin := regexp.MustCompile(`terraform-provider-(\w+)\[version=((\d+)\.[\d.]+)`)
	for _, match := range pin.FindAllStringSubmatch(read(t, "integration/terraform/install.sh"), -1) {
		tested[match[1]], newer[match[1]] = match[2], match[3]+".999.0"
	}
	if len(tested) != len(older) {
		t.Fatalf("install.sh pins the providers %v", tested)
	}
	for _, versions := range []map[string]string{older, tested, newer} {
		for name, version := range versions {
			write(t, filepath.Join(top, "mirror/registry.terraform.io/hashicorp", name, version,
				runtime.GOOS+"_"+runtime.GOARCH, "terraform-provider-"+name), "")
		}
	}
	config := filepath.Join(top, "terraformrc")
	write(t, config, fmt.Sprintf("provider_installation {\n  filesystem_mirror {\n    path = %q\n  }\n}\n", filepath.Join(top, "mirror")))
	w := &workspace{t: t, top: top, dir: top, env: append(isolated(unreachable), "TF_CLI_CONFIG_FILE="+config)}
	w.copyModules()

	// selects runs terraform init with a lock file of some versions.
	selects := func(want, locked map[string]string, args ...string) {
		t.Helper()
		lock, text := filepath.Join(w.dir, ".terraform.lock.hcl"), ""
		for name, version := range locked {
			text += fmt.Sprintf("provider \"registry.terraform.io/hashicorp/%s\" {\n  version = %q\n}\n", name, version)
		}
		write(t, lock, text)
		w.run(append([]string{"init", "-backend=false"}, args...)...)
		got, err := os.ReadFile(lock)
		for name, version := range want {
			if !regexp.MustCompile(name + `" {\s+version += "` + version + `"`).Match(got) {
				t.Errorf("%s, locked at %v, does not select %s %s: %v\n%s", w.dir, locked, name, version, err, got)
			}
		}
	}
	for _, example := range []string{"production", "single-node"} {
		w.dir = filepath.Join(top, "terraform/examples", example)
		selects(tested, nil)
	}
	selects(older, older)
	selects(tested, newer, "-upgrade")

	// The modules themselves accept the newer ones.
	w.dir = filepath.Join(top, "terraform/examples/production")
	_, override, _ := strings.Cut(read(t, "terraform/README.md"), "```hcl\n")
	override, _, _ = strings.Cut(override, "```")
	write(t, filepath.Join(w.dir, "versions_override.tf"), override)
	selects(newer, newer)
}
