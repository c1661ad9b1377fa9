package terraform_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// workspace is a copy of terraform/ beside a program to deploy.
type workspace struct {
	t   *testing.T
	top string // directory that has terraform/ and dist/
	dir string // where terraform runs
	env []string
}

// open returns a workspace that runs in a folder below terraform/, with AWS at an endpoint.
func open(t *testing.T, folder, endpoint string) *workspace {
	t.Helper()
	w := prepare(t, folder, endpoint)
	w.copyModules()
	w.attachProvider()
	w.run("init", "-backend=false")
	return w
}

// prepare returns a workspace without modules. Terraform finds the providers in the mirror and
// looks nowhere else.
func prepare(t *testing.T, folder, endpoint string) *workspace {
	t.Helper()
	top := t.TempDir()
	w := &workspace{t: t, top: top, dir: filepath.Join(top, "terraform", folder)}
	w.build("dist", "0.9.0")
	if strings.HasPrefix(folder, "examples/") {
		write(t, filepath.Join(w.dir, "terraform.tfvars"), read(t, "terraform/"+folder+"/terraform.tfvars.example"))
	}
	config := filepath.Join(top, "terraformrc")
	write(t, config, fmt.Sprintf("provider_installation {\n  filesystem_mirror {\n    path = %q\n  }\n}\n", installed(t, "tools/plugins")))
	w.env = append(isolated(endpoint), "TF_CLI_CONFIG_FILE="+config, "TF_IN_AUTOMATION=1", "GOGC=300",
		"TF_CLI_ARGS_apply=-parallelism=30", "PYTHONPATH="+installed(t, "python"),
		"PATH="+installed(t, "python/bin")+":"+os.Getenv("PATH"))
	return w
}

// build fills a folder as make dist does, and returns its path.
func (w *workspace) build(folder, version string) string {
	dist := filepath.Join(w.top, folder)
	write(w.t, filepath.Join(dist, "ursula-"+version+"-linux-arm64"), "a program")
	write(w.t, filepath.Join(dist, "ursula-lambda_"+version+"_linux_arm64.zip"), archive(w.t, "a function of "+version))
	return dist
}

// release replaces dist with a version whose program runs here, despite the architecture in its
// name.
func (w *workspace) release(version, program string) {
	w.t.Helper()
	w.shell(`rm -r "$1/dist"`, w.top)
	w.shell(`cp "$1" "$2"/ursula-*-linux-arm64`, program, w.build("dist", version))
}

// archive returns the zip of a Lambda function.
func archive(t *testing.T, program string) string {
	var out strings.Builder
	z := zip.NewWriter(&out)
	file, err := z.Create("bootstrap")
	if err == nil {
		_, err = io.WriteString(file, program)
	}
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// copyModules copies terraform/ over what the workspace has, but nothing that git ignores, such as
// the state of a real cluster.
func (w *workspace) copyModules() {
	w.t.Helper()
	// go test reuses a result until a directory that the test process itself has read changes.
	for _, inputs := range []string{"terraform", "integration/terraform"} {
		if err := filepath.WalkDir(source(w.t, inputs), func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
			w.t.Fatal(err)
		}
	}
	w.shell(`cd "$1" && git ls-files -z --cached --others --exclude-standard terraform | xargs -0 cp --parents -t "$2"`, source(w.t), w.top)
}

// in returns the workspace for a subtest.
func (w *workspace) in(t *testing.T) *workspace {
	sub := *w
	sub.t = t
	return &sub
}

// tryShell runs a script in the workspace and returns what it printed.
func (w *workspace) tryShell(script string, args ...string) (string, error) {
	cmd := exec.CommandContext(w.t.Context(), "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Dir, cmd.Env = w.dir, w.env
	if err := os.MkdirAll(w.dir, 0o755); err != nil {
		return "", err
	}
	out, err := cmd.CombinedOutput()
	return string(bytes.TrimSpace(out)), err
}

func (w *workspace) shell(script string, args ...string) string {
	w.t.Helper()
	out, err := w.tryShell(script, args...)
	if err != nil {
		w.t.Fatalf("%q: %v\n%s", script, err, errorsOf(out))
	}
	return out
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// try runs terraform and returns what it printed.
func (w *workspace) try(args ...string) (string, error) {
	cmd := exec.CommandContext(w.t.Context(), "terraform", args...)
	cmd.Dir, cmd.Env = w.dir, w.env
	out, err := cmd.CombinedOutput()
	return string(bytes.TrimSpace(out)), err
}

func (w *workspace) run(args ...string) string {
	w.t.Helper()
	out, err := w.try(args...)
	if err != nil {
		w.t.Fatalf("terraform %s: %v\n%s", strings.Join(args, " "), err, errorsOf(out))
	}
	return out
}

// errorsOf returns the errors of what terraform printed with -json, and other text unchanged.
func errorsOf(out string) string {
	var kept strings.Builder
	for line := range strings.Lines(out) {
		if !strings.HasPrefix(line, `{"@level":"info"`) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// refuses checks that a plan fails, with each of the reasons.
func (w *workspace) refuses(args []string, reasons ...string) {
	w.t.Helper()
	out, err := w.try(append([]string{"plan", "-json", "-refresh=false"}, args...)...)
	for _, reason := range reasons {
		if err == nil || !strings.Contains(errorsOf(out), reason) {
			w.t.Errorf("a plan with %q is not refused for %q: %v\n%s", args, reason, err, errorsOf(out))
		}
	}
}

// settled checks that a plan is empty, and has no warning.
func (w *workspace) settled(args ...string) {
	w.t.Helper()
	out, err := w.try(append([]string{"plan", "-no-color", "-detailed-exitcode"}, args...)...)
	if err != nil || strings.Contains(out, "Warning:") {
		w.t.Errorf("the plan is not empty: %v\n%s", err, regexp.MustCompile(`(?m)^module\..*\n`).ReplaceAllString(out, ""))
	}
}

// plan returns what terraform would change, such as "update module.nodes.aws_s3_object.cluster".
// It trusts the state, which saves hundreds of requests.
func (w *workspace) plan(args ...string) (changes []string) {
	w.t.Helper()
	changes, _ = w.report(append([]string{"plan", "-refresh=false"}, args...)...)
	return changes
}

// apply returns what terraform planned, and what it did one after the other, such as
// "update_start module.nodes.aws_s3_object.cluster" and "update_complete ...".
func (w *workspace) apply(args ...string) (changes, steps []string) {
	w.t.Helper()
	return w.report(append([]string{"apply", "-auto-approve"}, args...)...)
}

func (w *workspace) report(args ...string) (changes, steps []string) {
	w.t.Helper()
	return w.parse(w.run(append(args, "-json")...))
}

// parse reads what terraform printed with -json.
func (w *workspace) parse(out string) (changes, steps []string) {
	w.t.Helper()
	type action struct {
		Action   string
		Resource struct{ Addr string }
	}
	for line := range strings.Lines(out) {
		var event struct {
			Type         string
			Change, Hook action
		}
		if err := json.Unmarshal([]byte(line), &event); err != nil {
			w.t.Fatalf("%v: %s", err, line)
		}
		if event.Type == "planned_change" && event.Change.Action != "read" {
			changes = append(changes, event.Change.Action+" "+event.Change.Resource.Addr)
		}
		if phase, ok := strings.CutPrefix(event.Type, "apply_"); ok {
			steps = append(steps, event.Hook.Action+"_"+phase+" "+event.Hook.Resource.Addr)
		}
	}
	return changes, steps
}

// resource is what terraform knows of a resource after an apply.
type resource struct {
	Address string
	Type    string
	Values  map[string]any
}

func (r resource) text(attribute string) string {
	text, _ := r.Values[attribute].(string)
	return text
}

// state returns the managed resources of all modules.
func (w *workspace) state() (all []resource) {
	w.t.Helper()
	type module struct {
		Resources []resource
		Children  []module `json:"child_modules"`
	}
	var state struct {
		Values struct {
			Root module `json:"root_module"`
		}
	}
	if err := json.Unmarshal([]byte(w.run("show", "-json")), &state); err != nil {
		w.t.Fatal(err)
	}
	for _, m := range append(state.Values.Root.Children, state.Values.Root) {
		for _, r := range m.Resources {
			if !strings.Contains(r.Address, "data.") {
				all = append(all, r)
			}
		}
	}
	return all
}
