package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var mutantTime = flag.Duration("sim.mutants", 0, "real time in which TestMutants must catch each mutant; 0 skips it")

// mutantVariable names the mutant that is active in a build with all of them.
const mutantVariable = "URSULA_SIM_MUTANT"

// mutants are bugs that were fixed, as changes of today's source. testdata/mutants has a file for each:
//
//	a line that describes it
//	@ path/of/a/file.go
//	- text on one line, which occurs once in the file
//	+ its replacement, on any number of lines, in which MUTANT is true while this mutant is active
type mutants struct {
	descriptions map[string]string // by name
	sources      map[string]string // by absolute path
}

func readMutants(t *testing.T) mutants {
	m := mutants{map[string]string{}, map[string]string{}}
	files, _ := filepath.Glob("testdata/mutants/*.txt") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name, parts := strings.TrimSuffix(filepath.Base(file), ".txt"), strings.Split(strings.TrimSpace(string(text)), "\n@ ")
		m.descriptions[name] = parts[0]
		for _, part := range parts[1:] {
			path, change, _ := strings.Cut(part, "\n- ")
			old, replacement, _ := strings.Cut(change, "\n+")
			replacement = strings.NewReplacer("\n+", "\n", "MUTANT", fmt.Sprintf("(activeMutant == %q)", name)).Replace(replacement)
			if err := m.replace(path, old, replacement); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	}
	return m
}

func (m mutants) replace(path, old, replacement string) error {
	path, err := filepath.Abs(filepath.Join(moduleRoot, path))
	if _, read := m.sources[path]; err == nil && !read {
		var source []byte
		source, err = os.ReadFile(path)
		m.sources[path] = string(source)
	}
	if n := strings.Count(m.sources[path], old); err == nil && n != 1 {
		err = fmt.Errorf("%s has %q %d times: adapt the mutant to the source", path, old, n)
	}
	m.sources[path] = strings.Replace(m.sources[path], old, replacement, 1)
	dir := filepath.Dir(path)
	m.sources[filepath.Join(dir, "mutant.go")] = fmt.Sprintf("package %s\nimport \"os\"\nvar activeMutant = os.Getenv(%q)\n", filepath.Base(dir), mutantVariable)
	return err
}

func TestMutantsFitTheSource(t *testing.T) {
	if len(readMutants(t).descriptions) == 0 {
		t.Error("there are no mutants")
	}
}

// TestMutants activates one mutant after the other, and explores seeds until one fails.
func TestMutants(t *testing.T) {
	if *mutantTime == 0 {
		t.Skip("`make sim-mutants` runs it")
	}
	m, dir := readMutants(t), t.TempDir()
	m.build(t, dir)
	missed := 0
	for _, name := range slices.Sorted(maps.Keys(m.descriptions)) {
		t.Run(name, func(t *testing.T) {
			t.Setenv(mutantVariable, name)
			began := time.Now()
			if failure := hunt(t, dir); failure == "" {
				missed++
				fmt.Printf("missed in %v: %s\n", *mutantTime, m.descriptions[name])
			} else {
				fmt.Printf("caught in %v: %s\n\t%s\n", time.Since(began).Round(time.Second), m.descriptions[name], failure)
			}
		})
	}
	if missed > allowedMisses {
		t.Errorf("%d of %d mutants were missed", missed, len(m.descriptions))
	}
}

// allowedMisses is how many mutants may survive: the goal is nine of ten.
const allowedMisses = 1

// build writes the test binaries of packages sim and recovery to dir.
func (m mutants) build(t *testing.T, dir string) {
	overlay := map[string]string{}
	for path, source := range m.sources {
		overlay[path] = filepath.Join(dir, fmt.Sprint(len(overlay), ".go"))
		if err := os.WriteFile(overlay[path], []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, _ := json.Marshal(map[string]any{"Replace": overlay}) // strings always encode
	if err := os.WriteFile(filepath.Join(dir, "overlay.json"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "test", "-c", "-vet=off", "-tags=invariants", "-overlay", filepath.Join(dir, "overlay.json"), "-o", dir+"/", ".", "../recovery")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

// hunt alternates between the seeds of this package and, more briefly, the histories of package recovery. It returns
// the beginning of the first failure, or "".
func hunt(t *testing.T, dir string) string {
	ctx, cancel := context.WithTimeout(t.Context(), *mutantTime)
	defer cancel()
	const seeds, histories = 30, 8 // in each round
	for round := uint64(0); ctx.Err() == nil; round++ {
		for _, args := range [][]string{
			{"sim.test", "-test.run=^TestSeeds$", "-sim.failfast", fmt.Sprint("-sim.seed=", *firstSeed+round*seeds), fmt.Sprint("-sim.seeds=", seeds), fmt.Sprint("-sim.workers=", *workers)},
			{"recovery.test", "-test.run=^TestHistories$", "-test.failfast", fmt.Sprint("-sim.seed=", *firstSeed+round*histories), fmt.Sprint("-sim.seeds=", histories)},
		} {
			run := exec.CommandContext(ctx, filepath.Join(dir, args[0]), args[1:]...)
			run.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that the simulations end with it
			run.Cancel = func() error { return syscall.Kill(-run.Process.Pid, syscall.SIGKILL) }
			if output, err := run.CombinedOutput(); err != nil && ctx.Err() == nil {
				return summary(output)
			}
		}
	}
	return ""
}

// summary returns the lines of a failure that name its files and its cause.
func summary(output []byte) string {
	found := regexp.MustCompile(`(files: .*)\n.*rerun: .*\n((?:.*\n){1,3})`).FindSubmatch(output)
	if found == nil {
		return string(output)
	}
	return fmt.Sprintf("%s\n\t%.500s", found[1], bytes.Join(bytes.Fields(found[2]), []byte(" ")))
}
