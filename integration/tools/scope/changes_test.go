package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// checkout is a git repository with a small module.
type checkout struct {
	t   *testing.T
	dir string
}

func (c checkout) write(name, text string) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

func (c checkout) git(args ...string) string {
	c.t.Helper()
	out, err := output(c.dir, "git", append([]string{"-c", "user.name=Test", "-c", "user.email=test@example.com"}, args...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

func (c checkout) commit() (hash string) {
	c.t.Helper()
	c.git("add", "--all")
	c.git("commit", "--message", "change")
	return c.git("rev-parse", "HEAD")
}

func newCheckout(t *testing.T) (c checkout, base string) {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	c = checkout{t, t.TempDir()}
	c.git("init")
	c.write("go.mod", "module ursula\n")
	c.write("core/a/a.go", "package a\n")
	c.write("terraform/old.tf", "# a module\n")
	c.write("integration/lib/wire/wire.go", "package wire\n")
	c.write("integration/lib/site/site.go", "package site\nimport _ \"ursula/integration/lib/wire\"\n")
	c.write("integration/user/a_test.go", "package user\nimport _ \"ursula/integration/lib/site\"\n")
	c.write("integration/other/a_test.go", "package other\nimport _ \"ursula/core/a\"\n")
	return c, c.commit()
}

func TestEveryKindOfChangeIsFound(t *testing.T) {
	c, base := newCheckout(t)
	c.git("mv", "terraform/old.tf", "core/moved.tf")
	c.commit()
	c.write("core/a/testdata/deep/not tracked.go", "package deep\n")
	c.write("integration/other/DESIGN.md", "text\n")
	c.write("integration/lib/wire/wire.go", "package wire // not committed\n")

	got, err := readChanges(c.dir, base)
	if err != nil {
		t.Fatal(err)
	}
	expect := func(what string, got []string, want ...string) {
		if !slices.Equal(slices.Sorted(slices.Values(got)), want) {
			t.Errorf("the %s are %q, want %q", what, got, want)
		}
	}
	expect("files", got.files, "core/a/testdata/deep/not tracked.go", "core/moved.tf", "integration/lib/wire/wire.go",
		"integration/other/DESIGN.md", "terraform/old.tf")
	expect("packages", got.packages, "core/a", "integration/lib/wire")
	expect("importers", got.importers, "integration/user")
}

func TestABaseOutsideTheHistoryIsNotTrusted(t *testing.T) {
	c, first := newCheckout(t)
	c.write("core/a/b.go", "package a\n")
	later := c.commit()
	c.git("checkout", "--detach", first)
	for _, base := range []string{later, strings.Repeat("0", 40), "HEAD", ""} {
		if _, err := readChanges(c.dir, base); err == nil {
			t.Errorf("the base %q is accepted", base)
		}
	}
}
