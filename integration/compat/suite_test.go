package compat

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const defaultTimeout = 15 * time.Minute

// suite is a compiled test package of a release, and the directory in which it runs.
type suite struct{ program, dir string }

func compile(t *testing.T, dir string) suite {
	defer harness.LockCompiler(t)()
	program := filepath.Join(t.TempDir(), "suite.test")
	command(t, dir, "go", "test", "-c", "-vet=off", "-trimpath", "-ldflags=-s -w", "-o", program)
	return suite{program, dir}
}

// list returns the top-level tests that match a pattern. There must be some.
func (s suite) list(t *testing.T, pattern string) []string {
	tests := strings.Fields(command(t, s.dir, s.program, "-test.list", pattern))
	if len(tests) == 0 {
		t.Fatalf("no test in %s matches %s", s.dir, pattern)
	}
	return tests
}

// run describes one process of a suite.
type run struct {
	tests, skipped []string      // full names, as go test prints them
	setting        string        // NAME=value for every server, or ""
	timeout        time.Duration // 0 means defaultTimeout
}

func (s suite) mustPass(t *testing.T, r run) {
	output, err := s.execute(t, r)
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	for _, test := range r.tests {
		if !strings.Contains(output, "--- PASS: "+test+" (") {
			t.Fatalf("%s did not run:\n%s", test, output)
		}
	}
	if strings.Contains(output, "--- SKIP: ") {
		t.Fatalf("a test skipped itself:\n%s", output)
	}
}

// execute returns the verbose output of tests. They run at their usual size, also in a long run,
// and also if this run leaves out their suites.
func (s suite) execute(t *testing.T, r run) (string, error) {
	// The caller holds a CPU slot, and the release's harness would wait for another if it found the
	// same lock files. The name of t.TempDir is too long for the browsers' sockets.
	temp, err := os.MkdirTemp("", "compat-")
	must(t, err)
	defer os.RemoveAll(temp)

	cmd := exec.CommandContext(t.Context(), s.program, "-test.v", "-test.run", exactly(r.tests), "-test.skip", exactly(r.skipped),
		"-test.timeout", cmp.Or(r.timeout, defaultTimeout).String())
	cmd.Dir, cmd.WaitDelay = s.dir, 10*time.Second
	cmd.Env = append(cmd.Environ(), "TMPDIR="+temp, testtier.LongVar+"=", testtier.OmittedVar+"=",
		harness.BinaryVar+"="+serverWith(t, r.setting))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, err := cmd.CombinedOutput()
	if state := cmd.ProcessState; state != nil {
		// A test that times out leaves its servers running.
		_ = syscall.Kill(-state.Pid(), syscall.SIGKILL)
		t.Logf("%.1f s of CPU time", (state.UserTime() + state.SystemTime()).Seconds())
	}
	return string(output), err
}

// serverWith returns the program under test, or a script that starts it with a setting. The harness
// passes on no settings.
func serverWith(t *testing.T, setting string) string {
	program := os.Getenv(harness.BinaryVar)
	if setting == "" {
		return program
	}
	script := filepath.Join(t.TempDir(), "ursula")
	must(t, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec env %q %q \"$@\"\n", setting, program), 0o700))
	return script
}

// exactly returns the pattern of go test for tests with these full names.
func exactly(tests []string) string {
	var patterns []string
	for _, test := range tests {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
}
