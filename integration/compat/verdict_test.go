package compat

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// hangs is the symptom of a test that waits for something that never comes. It gets
	// hangTimeout.
	hangs       = "panic: test timed out"
	hangTimeout = 30 * time.Second
)

// exception is a test of a release that must fail, and only in the way described.
type exception struct {
	group, test string
	cases       []string // all JavaScript tests in it that fail
	symptom     string   // a part of its output
	setting     string   // if not "", the test must pass when servers have this NAME=value
	reason      string
}

func (e exception) check(t *testing.T, s suite) {
	r := run{tests: []string{e.test}}
	if e.symptom == hangs {
		r.timeout = hangTimeout
	}
	output, err := s.execute(t, r)
	if verdict := e.verdict(output, err == nil); verdict != nil {
		t.Fatalf("%v\n%s", verdict, output)
	}
	t.Log("fails as expected:", e.reason)
	if e.setting != "" {
		s.mustPass(t, run{tests: r.tests, setting: e.setting})
	}
}

// verdict is nil if the exception describes the result of its test.
func (e exception) verdict(output string, passed bool) error {
	if passed {
		return errors.New("the test passes or does not exist: remove its exception")
	}
	if got, want := failedCases(output), slices.Sorted(slices.Values(e.cases)); !slices.Equal(got, want) {
		return fmt.Errorf("the cases %q fail, but the exception lists %q", got, want)
	}
	if !strings.Contains(output, e.symptom) {
		return fmt.Errorf("the test fails without %q", e.symptom)
	}
	return nil
}

// failedCase matches a failure in the TAP output of Node, or in a verdict of package vitest.
var failedCase = regexp.MustCompile(`(?m)^ *not ok \d+ - (.*)$|^ *(?:\w+\.go:\d+: )?failed: (.*?): \w*Error`)

func failedCases(output string) []string {
	var cases []string
	for _, match := range failedCase.FindAllStringSubmatch(output, -1) {
		cases = append(cases, match[1]+match[2])
	}
	slices.Sort(cases)
	return cases
}

func TestEveryExceptionApplies(t *testing.T) {
	for _, e := range exceptions() {
		if usual()[e.group] == nil || e.symptom == "" || e.reason == "" {
			t.Errorf("%s: an exception needs a known group, a symptom and a reason", e.test)
		}
	}
}

func TestAnExceptionExcusesOnlyItsFailure(t *testing.T) {
	e := exception{cases: []string{"a: b"}, symptom: "no gzip"}
	for _, c := range []struct {
		name, output    string
		passed, excused bool
	}{
		{"Node", "  ok 1 - c\n  not ok 2 - a: b\n  no gzip\n", false, true},
		{"vitest", "  a_test.go:1: failed: a: b: AssertionError: no gzip\n", false, true},
		{"no longer needed", "  ok 1 - a: b\n", true, false},
		{"a further case", "  not ok 1 - c\n  not ok 2 - a: b\n  no gzip\n", false, false},
		{"another symptom", "  not ok 2 - a: b\n  refused\n", false, false},
		{"no case ran", "no gzip\n", false, false},
	} {
		if err := e.verdict(c.output, c.passed); (err == nil) != c.excused {
			t.Errorf("%s: got %v, want excused: %t", c.name, err, c.excused)
		}
	}
}
