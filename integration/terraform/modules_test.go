package terraform_test

import (
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/manual"
)

const _ = testtier.OwnTarget

func TestMain(m *testing.M) { harness.Main(m) }

func TestFilesAreFormatted(t *testing.T) {
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	w := &workspace{t: t, dir: filepath.Join(root, "terraform"), env: isolated(unreachable)}
	w.run("fmt", "-check", "-diff", "-recursive")
}

// TestModules runs the tests of each module, which also validates it.
func TestModules(t *testing.T) {
	t.Parallel()
	all := prepare(t, "modules", unreachable)
	all.copyModules()
	all.attachProvider()
	for _, module := range []string{"network", "storage", "nodes", "load-balancer", "telemetry", "edge", "lambda", "backup-copy"} {
		t.Run(module, func(t *testing.T) {
			w := all.in(t)
			w.dir = filepath.Join(all.dir, module)
			w.run("init", "-backend=false")
			if out := w.run("test", "-no-color"); strings.Contains(out, " 0 passed") {
				t.Error("the module has no tests")
			}
		})
	}
}

// TestValidate lets Terraform itself choose and start the providers, as it does for users. The
// example has the manual's job that copies backups.
func TestValidate(t *testing.T) {
	t.Parallel()
	w := prepare(t, "examples/production", unreachable)
	w.copyModules()
	write(t, filepath.Join(w.dir, "backup-copy.tf"), manual.Read(t, "docs/operate/daily-backups.md").Section("Copy on AWS")[0].Text)
	w.run("init", "-backend=false")
	if out := w.run("validate", "-no-color"); strings.Contains(out, "Warning") {
		t.Error(out)
	}
}

func TestTheExamplesRequireAChoiceOfVersionsAndBackups(t *testing.T) {
	t.Parallel()
	for _, example := range []string{"examples/production", "examples/single-node"} {
		w := open(t, example, unreachable)
		write(t, filepath.Join(w.dir, "terraform.tfvars"), "domain = \"streams.example.com\"\n")
		w.refuses([]string{"-input=false"}, "No value for required variable", "version_days", "backup_interval")
	}
}

// TestSingleNode applies the example in an account with too small a quota, and again without a
// change. Then it deletes everything and begins a second trial.
func TestSingleNode(t *testing.T) {
	t.Parallel()
	aws := newAccount(t)
	w := open(t, "examples/single-node", aws.url)
	aws.setQuota(0)
	if plan := w.run("plan", "-json", "-out=plan"); !strings.Contains(plan, "The nodes need 1 vCPUs, and this account may run 0") {
		t.Errorf("the plan does not warn of the quota:\n%s", errorsOf(plan))
	}
	w.run("apply", "-no-color", "plan")
	w.settled()
	testVersions(t, w, aws)
	testSecondTrial(t, w, aws)
}
