package main

import (
	"strings"
	"testing"
	"time"
)

func TestSummaries(t *testing.T) {
	of := func(test, action, output string) string {
		return `{"Package":"p","Test":"` + test + `","Action":"` + action + `","Output":"` + output + `"}` + "\n"
	}
	says := func(test, message string) string {
		return of(test, "output", `=== RUN   `+test+`\n`) + of(test, "output", `    a_test.go:1: `+message+`\n`)
	}
	passes := of("", "output", `PASS\n`) + of("", "output", `ok p\n`) + of("", "pass", "")
	strange := says("TestA", "needs -make") + says("TestA", "no root") + of("TestA", "skip", "") + passes
	for _, c := range []struct {
		name, in     string
		strict, good bool
		want         string
	}{
		{"a pass is quiet", says("TestA", "x") + of("TestA", "pass", "") + passes, true, true, "ok p\n"},
		{"a failure has its own messages", says("TestA", "x") + says("TestB", "y") + of("TestA", "fail", "") + of("TestB", "pass", "") + of("", "fail", ""),
			false, false, "--- FAIL: TestA (0.00s)\n    a_test.go:1: x\n"},
		{"a timeout", of("TestA", "output", `panic: timed out\n`) + of("", "fail", ""), false, false, "p TestA did not finish:\npanic: timed out\n"},
		{"a broken build", `{"Action":"build-output","Output":"a.go:1: x\n"}` + "\n" + of("", "fail", ""), false, false, "a.go:1: x\n"},
		{"no package", "go: no such flag\n", false, false, "go: no such flag\n"},
		{"no test files", of("", "output", `? p [no test files]\n`) + of("", "skip", ""), true, true, ""},
		{"an expected skip", says("TestA", "needs -make") + of("TestA", "skip", "") + passes, true, true, "SKIP\tneeds -make\tp\tTestA\nok p\n"},
		{"another skip", strange, false, true, "SKIP\tno root\tp\tTestA\nok p\n"},
		{"another skip in CI", strange, true, false, "SKIP\tno root\tp\tTestA\n--- FAIL: TestA (skipped, which integration/tools/report does not expect)\n" +
			"    a_test.go:1: needs -make\n    a_test.go:1: no root\nFAIL\tp\nok p\n"},
	} {
		var out strings.Builder
		if good := summarize(strings.NewReader(c.in), &out, options{strict: c.strict}); good != c.good || out.String() != c.want {
			t.Errorf("%s: good is %t, want %t; printed:\n%s\nwant:\n%s", c.name, good, c.good, &out, c.want)
		}
	}
}

func TestTestsThatAreNoLongerQuickAreNamed(t *testing.T) {
	const in = `{"Package":"p","Test":"TestQuick","Action":"pass","Elapsed":2.9}
{"Package":"p","Test":"TestSlow/part","Action":"pass","Elapsed":4}
{"Package":"p","Test":"TestSlow","Action":"pass","Elapsed":4.2}
{"Package":"p","Action":"pass","Elapsed":8}
`
	var out strings.Builder
	good := summarize(strings.NewReader(in), &out, options{strict: true, quick: 3 * time.Second})
	if want := "SLOW\tp\tTestSlow\t4s\n"; !good || out.String() != want {
		t.Errorf("good is %t and the output %q, want true and %q", good, &out, want)
	}
}
