package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

var mutantTime = flag.Duration("sim.mutants", 0, "real time in which TestMutants must catch each mutant; 0 skips it")

// mutantVariable names the mutants that are active in a build with all of them, separated by spaces.
const mutantVariable = "URSULA_SIM_MUTANT"

// mutants are bugs that were fixed, as changes of today's source. testdata/mutants has a file for each:
//
//	a line that describes it
//	test: path/of/a/package TestThatCatchesIt
//	@ path/of/a/file.go
//	- text on one line, which occurs once in the file
//	+ its replacement, on any number of lines, in which MUTANT is true while this mutant is active
type mutants struct {
	chosen, random []mutant
	sources        map[string]string // by absolute path
}

// randomPrefix begins the names of the mutants that were drawn at random. The simulation may miss any of them.
const randomPrefix = "random-"

// A mutant is one bug. The zero mutant is the control, which activates none.
type mutant struct {
	name, description string
	pkg, test         string // the regression test, which catches it without the simulation
}

func readMutants(t *testing.T) mutants {
	m := mutants{sources: map[string]string{}}
	files, _ := filepath.Glob("testdata/mutants/*.txt") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name, parts := strings.TrimSuffix(filepath.Base(file), ".txt"), strings.Split(strings.TrimSpace(string(text)), "\n@ ")
		description, test, _ := strings.Cut(parts[0], "\ntest: ")
		pkg, test, _ := strings.Cut(test, " ")
		if bug := (mutant{name, description, pkg, test}); strings.HasPrefix(name, randomPrefix) {
			m.random = append(m.random, bug)
		} else {
			m.chosen = append(m.chosen, bug)
		}
		for _, part := range parts[1:] {
			path, change, _ := strings.Cut(part, "\n- ")
			old, replacement, _ := strings.Cut(change, "\n+")
			replacement = strings.NewReplacer("\n+", "\n", "MUTANT", fmt.Sprintf("activeMutants[%q]", name)).Replace(replacement)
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
	m.sources[filepath.Join(dir, "mutant.go")] = fmt.Sprintf(switchSource, filepath.Base(dir), mutantVariable)
	return err
}

// switchSource is added to each package that has a mutant.
const switchSource = `package %s

import ("os"; "strings")

var activeMutants = func() map[string]bool {
	active := map[string]bool{}
	for name := range strings.FieldsSeq(os.Getenv(%q)) {
		active[name] = true
	}
	return active
}()
`

// together returns a mutant that has all of the bugs.
func together(bugs []mutant) (all mutant) {
	for _, bug := range bugs {
		all.name += " " + bug.name
	}
	return all
}

func (m mutants) all() []mutant { return slices.Concat(m.chosen, m.random) }

func TestMutantsFitTheSource(t *testing.T) {
	m := readMutants(t)
	if len(m.chosen) == 0 {
		t.Error("there are no mutants")
	}
	for _, bug := range m.all() {
		files, _ := filepath.Glob(filepath.Join(moduleRoot, bug.pkg, "*_test.go")) // an invalid pattern finds no test
		if !slices.ContainsFunc(files, func(file string) bool {
			source, err := os.ReadFile(file)
			return err == nil && bytes.Contains(source, []byte("\nfunc "+bug.test+"("))
		}) {
			t.Errorf("%s: package %q has no test %q", bug.name, bug.pkg, bug.test)
		}
	}
}

// TestMutants explores seeds without a mutant, and then with one after the other, until a seed fails.
func TestMutants(t *testing.T) {
	if *mutantTime == 0 {
		t.Skip("`make sim-mutants` runs it")
	}
	m, dir := readMutants(t), t.TempDir()
	m.build(t, dir)
	control := hunt(t, dir, mutant{}) // not a subtest, so that it runs whichever mutants are selected
	if control.failure != "" {
		t.Fatalf("catches cannot be trusted: the control, without a mutant, failed after %v\n\t%s", control, control.failure)
	}
	fmt.Printf("the control passed %v\n", control)
	// The random mutants are seldom caught, so they share a hunt. Only after a catch does each get its own.
	shared := sync.OnceValue(func() huntResult { return hunt(t, dir, together(m.random)) })
	missed := 0
	for _, bug := range m.all() {
		t.Run(bug.name, func(t *testing.T) {
			checkRegressionTest(t, dir, bug)
			if slices.Contains(m.random, bug) && shared().failure == "" {
				fmt.Printf("missed in %v, together with the other random mutants: %s\n", shared(), bug.description)
				return
			}
			h := hunt(t, dir, bug)
			if h.failure != "" {
				fmt.Printf("caught after %v: %s\n\t%s\n", h, bug.description, h.failure)
				return
			}
			fmt.Printf("missed in %v: %s\n", h, bug.description)
			if slices.Contains(m.chosen, bug) {
				missed++
			}
		})
	}
	if missed > allowedMisses {
		t.Errorf("%d of %d chosen mutants were missed", missed, len(m.chosen))
	}
}

// allowedMisses is how many chosen mutants may survive: the goal is nine of ten.
const allowedMisses = 1

// build writes the test binaries of packages sim and recovery, and those of the regression tests, to dir.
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
	args := []string{"test", "-c", "-vet=off", "-tags=invariants", "-overlay", filepath.Join(dir, "overlay.json"), "-o", dir + "/", ".", "../recovery"}
	for _, bug := range m.all() {
		args = append(args, filepath.Join(moduleRoot, bug.pkg))
	}
	build := exec.Command("go", args...)
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

// command prepares a run of one of the test binaries in dir, with the mutant active.
func (bug mutant) command(ctx context.Context, dir, pkg string, args ...string) *exec.Cmd {
	run := exec.CommandContext(ctx, filepath.Join(dir, filepath.Base(pkg)+".test"), args...)
	run.Dir = filepath.Join(moduleRoot, pkg)
	run.Env = append(run.Environ(), mutantVariable+"="+bug.name)
	run.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that the simulations end with it
	run.Cancel = func() error { return syscall.Kill(-run.Process.Pid, syscall.SIGKILL) }
	return run
}

// checkRegressionTest requires that the mutant's test passes without it and fails with it. That also shows that the mutant
// still puts its bug back.
func checkRegressionTest(t *testing.T, dir string, bug mutant) {
	run := func(active mutant) ([]byte, error) {
		return active.command(t.Context(), dir, bug.pkg, "-test.run=^"+bug.test+"$", "-test.timeout=5m").CombinedOutput()
	}
	if output, err := run(mutant{}); err != nil {
		t.Errorf("%s of %s fails without the mutant: %v\n%s", bug.test, bug.pkg, err, output)
	} else if output, err := run(bug); err == nil {
		t.Errorf("%s of %s passes with the mutant", bug.test, bug.pkg)
	} else {
		fmt.Printf("%s of %s fails with the mutant:\n\t%.300s\n", bug.test, bug.pkg, oneLine(output))
	}
}

// huntResult is how far a hunt got. Its counts include the seed or history that failed.
type huntResult struct {
	seeds, histories int // finished
	took             time.Duration
	failure          string // the beginning of the first one, or ""
}

func (h huntResult) String() string {
	return fmt.Sprintf("%d seeds and %d histories (%v)", h.seeds, h.histories, h.took.Round(time.Second))
}

// hunt alternates between a few histories of package recovery and, for much longer, the seeds of this package, until one fails
// or the time is up.
func hunt(t *testing.T, dir string, bug mutant) (h huntResult) {
	ctx, cancel := context.WithTimeout(t.Context(), *mutantTime)
	defer cancel()
	began := time.Now()
	// explore returns how often the output matches finished.
	explore := func(pkg, finished string, args ...string) int {
		if h.failure != "" {
			return 0
		}
		// Unlike plain -test.v, this mode reports each subtest when it ends, so a run that is killed can be counted.
		output, err := bug.command(ctx, dir, pkg, append(args, "-test.v=test2json")...).CombinedOutput()
		if err != nil && ctx.Err() == nil {
			h.failure = fmt.Sprintf("%v, %s", err, summary(output))
		}
		return len(regexp.MustCompile(finished).FindAll(output, -1))
	}
	const seeds, histories = 30, 8 // in each round
	for round := uint64(0); ctx.Err() == nil && h.failure == ""; round++ {
		h.histories += explore("integration/recovery", `\x16--- (PASS|FAIL): TestHistories/`, "-test.run=^TestHistories$", "-test.failfast",
			fmt.Sprint("-sim.seed=", *firstSeed+round*histories), fmt.Sprint("-sim.seeds=", histories))
		h.seeds += explore("integration/sim", `seed \d+: simulated`, "-test.run=^TestSeeds$", "-sim.failfast",
			fmt.Sprint("-sim.seed=", *firstSeed+round*seeds), fmt.Sprint("-sim.seeds=", seeds), fmt.Sprint("-sim.workers=", *workers))
	}
	h.took = time.Since(began)
	return h
}

// summary returns the lines of a failure that name its files and its cause.
func summary(output []byte) string {
	found := regexp.MustCompile(`(files: .*)\n.*rerun: .*\n((?:.*\n){1,3})`).FindSubmatch(output)
	if found == nil {
		return string(output)
	}
	return fmt.Sprintf("%s\n\t%.500s", found[1], oneLine(found[2]))
}

func oneLine(text []byte) []byte { return bytes.Join(bytes.Fields(text), []byte(" ")) }
