package policy

import (
	"reflect"
	"strings"
	"testing"

	"ursula/core/base/textfile/textfiletest"
)

func TestListsEqualTheRulesThatTheyStandFor(t *testing.T) {
	rule := func(subject, bucket string) string {
		return "[[allow]]\nsubject = '" + subject + "'\nbucket = '" + bucket + "'\nclaims = {id = 9007199254740993}\nmay = ['read']\nstreams = ['é/**']\n"
	}
	limit := func(group string) string { return "[[limit]]\ngroup = " + group + "\nrequests-per-second = 5\n" }
	want, err := Parse([]byte(rule("a", "docs") + rule("a", "logs") + rule("b", "docs") + rule("b", "logs") + limit("'x'") + limit("'y'")))
	if err != nil {
		t.Fatal(err)
	}
	for name, raw := range textfiletest.Variants(`[[allow]]
subject = ["a", "b"]
bucket = ["docs", "logs"]
claims = { id = 9007199254740993 }
may = "read"
streams = "é/**"
` + limit(`["x", "y"]`)) {
		if got, err := Parse(raw); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
		}
	}
}

func TestErrorsOfListsNameTheRuleAsItWasWritten(t *testing.T) {
	const first = "[[allow]]\nsubject = ['a', 'b']\nmay = 'read'\nstreams = '**'\n"
	for second, want := range map[string]string{
		"[[allow]]\nsubject = 'c'\nmay = 'fly'":                     `[[allow]] 2: may: "fly"`,
		"[[allow]]\nsubjet = 'c'":                                   "[[allow]] 2: allow.subjet",
		"[[allow]]\nsubject = “c”":                                  "U+201C",
		"[[alow]]\nsubject = 'c'":                                   "[[alow]] 1: alow",
		"[[allow]]\nsubject = []\ngroup = 'g'":                      "[[allow]] 2: subject: the array is empty",
		"[[allow]]\nsubject = ['']\ngroup = 'g'":                    "has an empty item",
		"[[allow]]\nsubject = [1]":                                  "[[allow]] 2: ",
		"[[allow]]\ngroup = 'g'\nclaims = {a = {}}":                 `"a" has no value`,
		"[[allow]]\nsubject = ":                                     "line 6",
		"[[limit]]\ngroup = ['a', 'b']\nshared = true":              "a shared limit takes one value",
		"[[allow]]\ngroup = [" + strings.Repeat("'g',", 1001) + "]": "more than 1000 combinations",
	} {
		if _, err := Parse([]byte(first + second)); err == nil || strings.Count(err.Error(), want) != 1 {
			t.Errorf("%.60q: %v, want %q", second, err, want)
		}
	}
}

func TestWarningsOfKeysWithoutEffect(t *testing.T) {
	const first = "[[allow]]\nsubject = ['a', 'b']\nmay = 'read'\nstreams = '**'\n"
	for second, want := range map[string]string{
		"[[allow]]\nsubject = 'c'\nbucket = 'docs'\nmay = 'administer'": `[[allow]] 2: bucket "docs" does not restrict administer`,
		"[[limit]]\nsubject = ['a', 'b']\nconcurrent = 1\nburst = 5":    "[[limit]] 1: burst",
		"[[limit]]\nsubject = 'a'\nrequests-per-second = nan":           "[[limit]] 1: requests-per-second = NaN",
	} {
		rules, err := Parse([]byte(first + second))
		if err != nil {
			t.Fatal(err)
		}
		if got := rules.Warnings(); len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("%q: %q, want %q", second, got, want)
		}
	}
}
