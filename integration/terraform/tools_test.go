package terraform_test

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"ursula/integration/lib/harness"
)

// source returns the path of a file of the repository.
func source(t *testing.T, elements ...string) string {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(append([]string{root}, elements...)...)
}

// installed returns the path of what install.sh has installed. The pattern may have wildcards.
func installed(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(source(t, "bin", "terraform", pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("bin/terraform/%s is not installed (%v): run make terraform-tools", pattern, err)
	}
	return found[0]
}

// serve runs a server until the test ends. It waits until the server prints a line that matches the
// pattern, and returns the pattern's first group.
func serve(t *testing.T, cmd *exec.Cmd, pattern string) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = w, w
	err = cmd.Start()
	w.Close()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		r.Close()
	})
	ready, printed := regexp.MustCompile(pattern), ""
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if match := ready.FindStringSubmatch(lines.Text()); match != nil {
			go func() { _, _ = io.Copy(io.Discard, r) }()
			return match[1]
		}
		printed += lines.Text() + "\n"
	}
	t.Fatalf("%s did not start:\n%s", cmd, printed)
	return ""
}
