// Package scenario runs data-driven tests from text files, and seeded histories. A file consists
// of blocks separated by empty lines. A block has lines of input, a line "----" and the expected
// output. The caller interprets the input.
package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// PlayAll runs each of testdata/scenarios/*.txt as a subtest. begin returns the function that
// executes one file's blocks in order. With rewrite, the expected output is updated instead of
// compared.
func PlayAll(t *testing.T, rewrite bool, begin func(t *testing.T) (play func(input string) string)) {
	t.Helper()
	PlayDir(t, "testdata/scenarios", rewrite, begin)
}

// PlayDir is PlayAll for the files of another directory.
func PlayDir(t *testing.T, dir string, rewrite bool, begin func(t *testing.T) (play func(input string) string)) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			switch got := withActualOutput(string(text), begin(t)); {
			case got == string(text):
			case !rewrite:
				t.Errorf("%s: %s", file, Difference(string(text), got))
			default:
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// withActualOutput returns text with each expected output replaced by the output of play.
func withActualOutput(text string, play func(input string) string) string {
	var out strings.Builder
	for block := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
		input, _, expects := strings.Cut(block, "\n----")
		out.WriteString(input + "\n")
		played := play(input)
		if expects {
			out.WriteString("----\n" + played)
		}
		out.WriteByte('\n')
	}
	return strings.TrimRight(out.String(), "\n") + "\n"
}

// Difference describes the first difference between two unequal texts, followed by all of got.
func Difference(want, got string) string {
	a, b := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("line %d:\nwant %s\ngot  %s\n(in full)\n%s", i+1, a[i], b[i], got)
		}
	}
	return "one text goes on after the other:\n" + got
}
