package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProblemsOfTheBuildForMacOS(t *testing.T) {
	for _, c := range []struct{ file, source, want string }{
		{"a_linux.go", `import "syscall"; var _ = syscall.EPOLLIN`, ""},
		{"a.go", `import "syscall"; func f() { _ = syscall.EPOLLIN }`, "undefined: syscall.EPOLLIN"},
		{"a_test.go", `func f() { onLinux() }`, "undefined: onLinux"},
		{"a_darwin.go", `func f(n int) { n = n }`, "self-assignment of n"},
	} {
		t.Run(c.file, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range map[string]string{
				"go.mod":       "module m\ngo 1.26\n",
				"doc.go":       "package m",
				"own_linux.go": "package m; func onLinux() {}",
				c.file:         "package m; " + c.source,
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			err := run([]string{dir})
			if c.want == "" && err != nil {
				t.Errorf("got %v, want no problem", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
