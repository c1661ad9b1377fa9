package sim

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// causeOf returns the line that says what went wrong first, from an error that has the output of a
// simulation.
func causeOf(failure error) string {
	for _, pattern := range []string{
		`(?m)(?:^\s*(?:FAIL|panic|fatal error): |problems in the history:\s+)(.+)`,
		`(?s:rerun: .*?)\.go:\d+: (.+)`,
		`\.go:\d+: (.+)`,
	} {
		if found := regexp.MustCompile(pattern).FindStringSubmatch(failure.Error()); found != nil {
			return found[1]
		}
	}
	return failure.Error()
}

// symptomOf returns the first words of a failure's cause, without the names, numbers and data that
// vary between schedules.
func symptomOf(failure error) string {
	const length = 8
	cause := causeOf(failure)
	words := strings.Fields(regexp.MustCompile(`"(\\.|[^"])*"|\[.*?\]`).ReplaceAllString(cause, ""))
	words = slices.DeleteFunc(words, func(word string) bool { return strings.ContainsAny(word, "0123456789/") })
	return cmp.Or(strings.Join(words[:min(len(words), length)], " "), cause)
}

func TestASymptomOmitsWhatVaries(t *testing.T) {
	const header = "    sim_test.go:1: exit status 1\n  seed 1: 3 nodes\n  rerun: go test\n"
	for output, want := range map[string]string{
		"  FAIL: n2 lowers its term from 7 to 6\npanic: later":                                     "lowers its term from to",
		"--- FAIL: TestSeeds (1s)\npanic: voters [a b] lack \"x y\"":                               "voters lack",
		"--- FAIL: TestSeeds (1s)\n run.go:9: 2 problems in the history:\n 3s: a/b: append 4 lost": "append lost",
		"--- FAIL: TestSeeds (1s)\n run.go:9: a late check fails":                                  "a late check fails",
	} {
		if got := symptomOf(errors.New(header + output)); got != want {
			t.Errorf("%q has the symptom %q, want %q", output, got, want)
		}
	}
}
