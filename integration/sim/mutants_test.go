package sim

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"ursula/integration/sim/exact"
	"ursula/integration/sim/exact/overlay"
)

var mutantTime = flag.Duration("sim.mutants", 0, "real time for the hunt of TestMutants; 0 skips the test, and less than 0 only the hunt")

// mutantVariable names the mutants that are active in a build with all of them, separated by
// spaces.
const mutantVariable = "URSULA_SIM_MUTANT"

// reachedVariable names a file, to which a process appends the name of an active mutant when it
// first reaches its code.
const reachedVariable = "URSULA_SIM_REACHED"

// mutantDir has the test binaries with the mutants. They stay, so that a failure can be repeated.
const mutantDir = "bin/mutants"

// mutants are bugs that were fixed, as changes of today's source. testdata/mutants has a file for
// each:
//
//	a line that describes it
//	test: path/of/a/package TestThatCatchesIt
//	@ path/of/a/file.go
//	- text on one line, which occurs once in the file
//	+ its replacement, on any number of lines, in which MUTANT is true while this mutant is active
type mutants struct {
	all     []mutant
	sources map[string]string // by absolute path
}

// A mutant is one bug.
type mutant struct {
	name, description string
	pkg, test         string // the regression test, which catches it without the simulation
}

// chosen reports whether the simulation was tuned to catch the mutant. It may miss any of the
// others.
func (bug mutant) chosen() bool {
	return !strings.HasPrefix(bug.name, "random-") && !strings.HasPrefix(bug.name, "drawn-") && !strings.HasPrefix(bug.name, "safety-")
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
		m.all = append(m.all, mutant{name, description, pkg, test})
		for _, part := range parts[1:] {
			path, change, _ := strings.Cut(part, "\n- ")
			old, replacement, _ := strings.Cut(change, "\n+")
			replacement = strings.NewReplacer("\n+", "\n", "MUTANT", fmt.Sprintf("mutantIsActive(%q)", name)).Replace(replacement)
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
	m.sources[filepath.Join(dir, "mutant.go")] = fmt.Sprintf(switchSource, filepath.Base(dir), mutantVariable, reachedVariable)
	return err
}

// switchSource is added to each package that has a mutant. It uses no map and no lock, which would
// change the schedule.
const switchSource = `package %s

import ("os"; "slices"; "strings"; "sync/atomic"; "syscall")

var activeMutants, reachedMutantsFile = strings.Fields(os.Getenv(%q)), os.Getenv(%q)
var reachedMutants = make([]atomic.Bool, len(activeMutants))

func mutantIsActive(name string) bool {
	i := slices.Index(activeMutants, name)
	if i >= 0 && !reachedMutants[i].Swap(true) {
		if fd, err := syscall.Open(reachedMutantsFile, syscall.O_WRONLY|syscall.O_APPEND, 0); err == nil {
			syscall.Write(fd, []byte(name+" "))
			syscall.Close(fd)
		}
	}
	return i >= 0
}
`

func TestMutantsFitTheSource(t *testing.T) {
	m := readMutants(t)
	if len(m.all) == 0 {
		t.Error("there are no mutants")
	}
	for _, bug := range m.all {
		// An invalid pattern finds no test.
		files, _ := filepath.Glob(filepath.Join(moduleRoot, bug.pkg, "*_test.go"))
		if !slices.ContainsFunc(files, func(file string) bool {
			source, err := os.ReadFile(file)
			return err == nil && bytes.Contains(source, []byte("\nfunc "+bug.test+"("))
		}) {
			t.Errorf("%s: package %q has no test %q", bug.name, bug.pkg, bug.test)
		}
	}
}

// TestMutants checks the regression tests of the selected mutants, and then hunts for all of these
// mutants together.
func TestMutants(t *testing.T) {
	if *mutantTime == 0 {
		t.Skip("`make sim-mutants` runs it")
	}
	m := readMutants(t)
	var selected []mutant
	var names []string
	for _, bug := range m.all { // -test.run selects among these subtests
		t.Run(bug.name, func(*testing.T) { selected, names = append(selected, bug), append(names, bug.name) })
	}
	if len(selected) == 0 {
		t.Fatal("no mutant has such a name")
	}
	dir := m.build(t, selected)
	for _, bug := range selected {
		checkRegressionTest(t, dir, bug)
	}
	if *mutantTime < 0 || t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), *mutantTime)
	defer cancel()
	fmt.Printf("hunting for %d mutants from seed %d on, at commit %s\n", len(names), *firstSeed, exact.Commit())
	h := &hunt{attempt: attemptIn(t, dir), grounds: grounds(), log: os.Stdout, first: *firstSeed, active: names}
	h.run(ctx, *workers)
	missed := 0
	for _, bug := range selected {
		if c, ok := h.caught[bug.name]; ok {
			fmt.Printf("caught %s, by %s: %s\n", bug.name, c, bug.description)
			continue
		}
		fmt.Printf("missed %s, in %s: %s\n", bug.name, h.progress(), bug.description)
		if bug.chosen() {
			missed++
		}
	}
	fmt.Printf("caught %d of %d; %d failures could not be attributed\n", len(h.caught), len(selected), h.unattributed)
	if len(h.broken) > 0 {
		t.Errorf("these fail without a mutant: %v", h.broken)
	}
	if missed > allowedMisses {
		t.Errorf("%d chosen mutants were missed", missed)
	}
}

// allowedMisses is how many chosen mutants may survive: the goal is nine of ten.
const allowedMisses = 1

// build writes the test binaries of the grounds, and those of some mutants' regression tests, and
// returns their directory.
func (m mutants) build(t *testing.T, selected []mutant) string {
	dir, err := filepath.Abs(filepath.Join(moduleRoot, mutantDir))
	if err != nil {
		t.Fatal(err)
	}
	build, err := overlay.Prepare(t.TempDir(), m.sources, os.Stdout)
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-c", "-vet=off", "-o", dir + "/"}
	for _, g := range grounds() {
		args = append(args, filepath.Join(moduleRoot, g.pkg))
	}
	for _, bug := range selected {
		args = append(args, filepath.Join(moduleRoot, bug.pkg))
	}
	if output, err := build.Command("test", args...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	return dir
}

// mutantCommand prepares a run of one of the test binaries in dir, with the named mutants active.
func mutantCommand(ctx context.Context, dir, pkg string, active []string, args ...string) *exec.Cmd {
	run := exec.CommandContext(ctx, filepath.Join(dir, filepath.Base(pkg)+".test"), args...)
	run.Dir = filepath.Join(moduleRoot, pkg)
	run.Env = append(run.Environ(), mutantVariable+"="+strings.Join(active, " "))
	run.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that the simulations end with it
	run.Cancel = func() error { return syscall.Kill(-run.Process.Pid, syscall.SIGKILL) }
	return run
}

// checkRegressionTest requires that the mutant's test passes without it and fails with it. That
// also shows that the mutant still puts its bug back.
func checkRegressionTest(t *testing.T, dir string, bug mutant) {
	run := func(active ...string) ([]byte, error) {
		return mutantCommand(t.Context(), dir, bug.pkg, active, "-test.run=^"+bug.test+"$", "-test.timeout=5m").CombinedOutput()
	}
	if output, err := run(); err != nil {
		t.Errorf("%s of %s fails without the mutant: %v\n%s", bug.test, bug.pkg, err, output)
	} else if output, err := run(bug.name); err == nil {
		t.Errorf("%s of %s passes with the mutant", bug.test, bug.pkg)
	} else {
		fmt.Printf("%s of %s fails with the mutant:\n\t%.300s\n", bug.test, bug.pkg, oneLine(output))
	}
}

// grounds returns the simulations of a hunt.
func grounds() []*ground {
	return []*ground{
		{name: "servers", pkg: "integration/sim", args: []string{"-test.run=^TestSeeds$", "-sim.dense", "-sim.failfast", "-sim.length=1m"}, seeds: 1, share: 6, slow: true},
		{name: "Raft", pkg: "integration/sim", args: []string{"-test.run=^TestSeeds$", "-sim.dense", "-sim.failfast", "-sim.on=" + raftMode}, seeds: 1, share: 4, racy: true},
		{name: "the cold tier", pkg: "core/cold", args: []string{"-test.run=^TestSeeds", "-test.failfast", "-sim.failfast"}, seeds: 10, share: 1},
		{name: "restores", pkg: "core/restore", args: []string{"-test.run=^TestSeeds", "-sim.failfast"}, seeds: 10, share: 1},
		{name: "recoveries", pkg: "integration/recovery", args: []string{"-test.run=^TestHistories$", "-sim.dense"}, seeds: 1, share: 1, slow: true},
	}
}

// attemptIn returns a hunt.attempt that runs the test binaries in dir.
func attemptIn(t *testing.T, dir string) func(context.Context, trial, []string) outcome {
	return func(ctx context.Context, tr trial, active []string) (o outcome) {
		reached := filepath.Join(t.TempDir(), "reached")
		if err := os.WriteFile(reached, nil, 0o600); err != nil {
			t.Error(err)
		}
		args := append(slices.Clone(tr.args), fmt.Sprint("-sim.seed=", tr.seed), fmt.Sprint("-sim.seeds=", tr.seeds))
		run := mutantCommand(ctx, dir, tr.pkg, active, args...)
		run.Env = append(run.Env, reachedVariable+"="+reached, "GOMAXPROCS=1")
		if output, err := run.CombinedOutput(); err != nil {
			failure := fmt.Errorf("%w\n%s", err, output)
			o.symptom = symptomOf(failure)
			o.report = fmt.Sprintf("\t%.500s\n\trerun: (cd %s && %s='%s' %s)", causeOf(failure), tr.pkg, mutantVariable, strings.Join(active, " "), exact.Quote(run.Args))
		}
		names, err := os.ReadFile(reached)
		if err != nil {
			t.Error(err)
		}
		o.reached = strings.Fields(string(names))
		return o
	}
}

func oneLine(text []byte) []byte { return bytes.Join(bytes.Fields(text), []byte(" ")) }
