// Package overlay builds tests with the runtime that package exact needs. It reads the installed
// toolchain's source, and writes edited copies for `go test -overlay`. The edits call the code in
// the *.go.txt files.
//
// The overlay can make hash keys and crypto/rand predictable, so a program that is not a test fails
// to link with it.
package overlay

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A Build runs the go command with an overlay and the tag invariants.
type Build struct {
	Exact bool // the overlay fits the toolchain

	file string
}

// Prepare writes the overlay to dir, with further sources by their absolute paths. If the toolchain
// does not fit, it says so on warnings, and the Build has only those sources.
func Prepare(dir string, further map[string]string, warnings io.Writer) (Build, error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return Build{}, fmt.Errorf("go env GOROOT: %w", err)
	}
	return prepare(strings.TrimSpace(string(goroot)), dir, further, warnings)
}

func prepare(goroot, dir string, further map[string]string, warnings io.Writer) (Build, error) {
	b := Build{Exact: true, file: filepath.Join(dir, "overlay.json")}
	sources, misfit := editToolchain(goroot)
	if misfit == nil {
		maps.Copy(sources, further)
		if err := b.write(sources); err != nil {
			return b, err
		}
		misfit = b.probe()
	}
	if misfit == nil {
		return b, nil
	}
	fmt.Fprintf(warnings, "warning: running without exact replay and holds, because the overlay does not fit the toolchain in %s: %v\n", goroot, misfit)
	b.Exact = false
	return b, b.write(further)
}

// probe compiles the edited packages. That also fails for a toolchain in the module cache, whose
// files go refuses to replace.
func (b Build) probe() error {
	output, err := b.Command("build", "testing/internal/testdeps", "crypto/rand").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, output)
	}
	return nil
}

func (b Build) write(sources map[string]string) error {
	replace := map[string]string{}
	for i, path := range slices.Sorted(maps.Keys(sources)) {
		replace[path] = filepath.Join(filepath.Dir(b.file), fmt.Sprint(i, "-", filepath.Base(path)))
		if err := os.WriteFile(replace[path], []byte(sources[path]), 0o600); err != nil {
			return err
		}
	}
	text, _ := json.Marshal(map[string]any{"Replace": replace}) // strings always encode
	return os.WriteFile(b.file, text, 0o600)
}

// Command prepares a run of the go command. It has the Makefile's build flags, so that it gives the
// same binary in any shell.
func (b Build) Command(verb string, args ...string) *exec.Cmd {
	tags := "-tags=invariants"
	if b.Exact {
		tags += ",exactsim"
	}
	flags := []string{verb, tags, "-trimpath", "-gcflags=all=-dwarf=false", "-overlay=" + b.file}
	if b.Exact {
		// The overlay makes every package compile again. Simulations spend little time in these
		// large libraries, which compile in a third less CPU time without inlining.
		for _, library := range []string{
			"github.com/aws", "google.golang.org", "go.opentelemetry.io", "github.com/nats-io", "github.com/prometheus", "github.com/getsentry",
		} {
			flags = append(flags, "-gcflags="+library+"/...=-l -dwarf=false")
		}
	}
	command := exec.Command("go", append(flags, args...)...)
	command.Env = append(os.Environ(), "CGO_ENABLED=0")
	return command
}
