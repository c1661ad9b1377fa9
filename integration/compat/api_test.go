package compat

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// language compares the APIs in two checkouts. It returns one line for each incompatible change.
type language struct {
	name    string
	changes func(t *testing.T, old, current string) []string
}

func languages() []language {
	return []language{{"go", goChanges}, {"python", pythonChanges}, {"typescript", typeScriptChanges}}
}

func TestTheAPIsOfTheLastReleaseAreKept(t *testing.T) {
	t.Parallel()
	old := checkOut(t)
	buildSDK(t, old)
	for _, l := range languages() {
		t.Run(l.name, func(t *testing.T) {
			harness.ParallelBusy(t)
			unexpected, missing := match(l.changes(t, old, harness.Path(t)), acceptedChanges()[l.name])
			for _, change := range unexpected {
				t.Error(change)
			}
			for _, change := range missing {
				t.Errorf("remove %q from acceptedChanges", change)
			}
		})
	}
}

func TestIncompatibleChangesAreFound(t *testing.T) {
	testtier.In(t, testtier.Releases)
	t.Parallel()
	for _, l := range languages() {
		t.Run(l.name, func(t *testing.T) {
			harness.ParallelBusy(t)
			old, current, want := writeVersions(t, filepath.Join("testdata/api", l.name+".txt"))
			unexpected, missing := match(l.changes(t, old, current), want)
			if len(unexpected)+len(missing) > 0 {
				t.Errorf("unexpected:\n%s\nmissing:\n%s", strings.Join(unexpected, "\n"), strings.Join(missing, "\n"))
			}
		})
	}
}

// writeVersions writes the two checkouts that a file describes. A line with "@" begins a file. Its
// lines are marked as in a diff, and those with "!" are the beginnings of the expected changes.
func writeVersions(t *testing.T, description string) (old, current string, changes []string) {
	text, err := os.ReadFile(description)
	must(t, err)
	old, current = t.TempDir(), t.TempDir()
	var name string
	files := map[string]string{}
	for _, line := range lines(text) {
		switch mark, rest := line[0], line[2:]; mark {
		case '@':
			name = rest
		case '!':
			changes = append(changes, rest)
		default:
			if mark != '+' {
				files[filepath.Join(old, name)] += rest + "\n"
			}
			if mark != '-' {
				files[filepath.Join(current, name)] += rest + "\n"
			}
		}
	}
	for path, content := range files {
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(content), 0o600))
	}
	return old, current, changes
}

// match returns the changes that begin with none of the prefixes, and the prefixes that no change
// has.
func match(changes, prefixes []string) (unexpected, missing []string) {
	unexpected = slices.DeleteFunc(slices.Clone(changes), func(change string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(change, prefix) })
	})
	missing = slices.DeleteFunc(slices.Clone(prefixes), func(prefix string) bool {
		return slices.ContainsFunc(changes, func(change string) bool { return strings.HasPrefix(change, prefix) })
	})
	return unexpected, missing
}

func goChanges(t *testing.T, old, current string) []string {
	return outputOf(t, "api", nil, "go", "run", ".", old, current,
		"core/client", "core/client/clienttest", "cmd/ursula/server.Run", "cmd/ursula/config.Default")
}

func pythonChanges(t *testing.T, old, current string) []string {
	const source = "edge/python/src"
	env := append(harness.PythonCache(t), "PYTHONPATH="+harness.Path(t, "bin/python-lint"))
	return outputOf(t, "api", env, "python3", "python.py", filepath.Join(old, source), filepath.Join(current, source))
}

func typeScriptChanges(t *testing.T, old, current string) []string {
	// A larger young generation saves the compiler much of its garbage collection.
	args := []string{"--max-semi-space-size=64", harness.Path(t, "integration/compat/api/typescript.mjs"), sdkDir, filepath.Join(current, sdkDir)}
	for _, dir := range []string{examplesDir, sdkDir + "/test"} {
		must(t, fs.WalkDir(os.DirFS(old), dir, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Name() == "node_modules" {
				return fs.SkipDir
			}
			if ext := filepath.Ext(name); ext == ".js" || ext == ".ts" {
				args = append(args, name)
			}
			return err
		}))
	}
	return outputOf(t, old, nil, "node", args...)
}

// outputOf returns the lines that a program, which must succeed, writes to its standard output.
func outputOf(t *testing.T, dir string, env []string, program string, args ...string) []string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), env...)
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, &stderr)
	}
	t.Logf("%.1f s of CPU time", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	return lines(output)
}

func lines(text []byte) []string {
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}
