// Package vitest runs a vitest project from a Go test and reads its report.
//
// Missing and skipped tests count as failures.
package vitest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Run runs the project in dir with further arguments of vitest, such as the names of test files,
// and further environment variables (NAME=value). It fails the test if vitest cannot run; the
// caller handles failed tests. The project's processes are killed when the test ends.
func Run(t testing.TB, dir string, args []string, env ...string) Report {
	t.Helper()
	main := filepath.Join("node_modules", "vitest", "vitest.mjs")
	if _, err := os.Stat(filepath.Join(dir, main)); err != nil {
		t.Fatalf("%s is not installed: run `make node-modules`, or `npm ci` in that directory", dir)
	}
	target := filepath.Join(t.TempDir(), "report.json")
	cmd := exec.CommandContext(t.Context(), "node", append([]string{main, "run", "--reporter=json", "--outputFile=" + target}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	output, runErr := cmd.CombinedOutput()
	if runErr != nil {
		t.Logf("vitest, which needs node 26 or newer, in %s: %v\n%s", dir, runErr, output)
	}
	text, readErr := os.ReadFile(target)
	report, err := Parse(bytes.NewReader(text))
	if err := cmp.Or(readErr, err); err != nil {
		t.Fatalf("vitest in %s left no report: %v", dir, err)
	}
	return report
}

// Report is the result of a run.
type Report struct {
	Total   int      // tests that were found
	Passed  int      // tests that ran and passed
	Failing []string // one line for each other test or broken file
}

// Verdict is nil when exactly want tests were found and all of them passed.
func (r Report) Verdict(want int) error {
	var errs []error
	for _, line := range r.Failing {
		errs = append(errs, errors.New(line))
	}
	if r.Total != want || r.Passed != want {
		errs = append(errs, fmt.Errorf("%d of %d tests passed, want %d of %d", r.Passed, r.Total, want, want))
	}
	return errors.Join(errs...)
}

// document is the part of the JSON reporter's output that Parse uses.
type document struct {
	NumTotalTests  int
	NumPassedTests int
	TestResults    []struct {
		Name             string
		Status           string
		Message          string
		AssertionResults []struct {
			FullName        string
			Status          string
			FailureMessages []string
		}
	}
}

// Parse reads the output of vitest's JSON reporter.
func Parse(r io.Reader) (Report, error) {
	var doc document
	if err := json.NewDecoder(r).Decode(&doc); err != nil {
		return Report{}, fmt.Errorf("read the report: %w", err)
	}
	report := Report{Total: doc.NumTotalTests, Passed: doc.NumPassedTests}
	for _, file := range doc.TestResults {
		if file.Message != "" {
			report.Failing = append(report.Failing, fmt.Sprintf("%s: %s", filepath.Base(file.Name), file.Message))
		}
		for _, test := range file.AssertionResults {
			if test.Status != "passed" {
				report.Failing = append(report.Failing, line(test.FullName, test.Status, test.FailureMessages))
			}
		}
	}
	return report, nil
}

func line(name, status string, messages []string) string {
	text := fmt.Sprintf("%s: %s", status, name)
	if len(messages) > 0 {
		text += fmt.Sprintf(": %.400s", messages[0])
	}
	return text
}
