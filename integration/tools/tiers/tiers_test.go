package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

// planOf returns the plan of a tier for packages with one test file each, given as pairs of a name
// and the text after the package clause.
func planOf(tier string, long bool, sources ...string) (string, error) {
	var packages []*testPackage
	for i := 0; i < len(sources); i += 2 {
		tree := fstest.MapFS{sources[i] + "/a_test.go": {Data: []byte("package p\n" + sources[i+1])}, stagesFile: {Data: []byte("go test ./own")}}
		p, err := readPackage(tree, sources[i])
		if err != nil {
			return "", err
		}
		packages = append(packages, p)
	}
	runs, err := plan(tiers(long)[tier], packages)
	return fmt.Sprint(runs), err
}

func TestEachTierSelectsWhatTestsDeclare(t *testing.T) {
	module := []string{
		"plain", "func TestA(t *T) {}; func TestMain(m *M) {}; func Testify() {}",
		"mixed", "func TestB(t *T) {\n\tgo f()\n}; func TestSlow(t *T) { t.Parallel(); testtier.Slow(t) }",
		"heavy", `import "sync"; const _ = testtier.SlowPackage | testtier.NoRace; func TestC(t *T) {}`,
		"bubble", `import "testing/synctest"; const _ = testtier.RaceSkipsSlow; func TestD(t *T) {}; func TestE(t *T) { testtier.Slow(t) }`,
		"costly", "const _ = testtier.RaceSkipsAll; func FuzzF(f *F) { group.Go(g) }",
		"suite", "const _ = testtier.Processes; func TestG(t *T) { go f() }; func TestBasic(t *T) { testtier.Basic(t) }",
		"longest", "const _ = testtier.Processes | testtier.StartFirst; func TestH(t *T) {}",
		"own", "const _ = testtier.OwnTarget; func TestI(t *T) { go f() }",
		"locked", `import "sync"; func TestJ(t *T) {}`,
		"served", "import \"net/http/httptest\"\nfunc TestK(t *T) {}",
		"untested", `import "sync"`,
	}
	for _, c := range []struct {
		tier string
		long bool
		want string
	}{
		{"unit", false, "[[./plain ./mixed ./heavy ./bubble ./costly ./locked ./served ./untested]]"},
		{"quick", false, "[[-skip ^(TestSlow|TestE)$ ./plain ./mixed ./bubble ./costly ./locked ./served]]"},
		{"slow", false, "[[./heavy ./untested] [-run ^(TestSlow|TestE)$ ./mixed ./bubble]]"},
		{"race", false, "[[./mixed ./served]]"},
		{"race", true, "[[./mixed ./costly ./served]]"},
		{"race-synctest", false, "[[-skip ^(TestE)$ ./bubble]]"},
		{"race-synctest", true, "[[./bubble]]"},
		{"processes", false, "[[./longest ./suite]]"},
		{"basic", false, "[[-run ^(TestBasic)$ ./suite]]"},
		{"rest", false, "[[-skip ^(TestBasic)$ ./longest ./suite]]"},
	} {
		if got, err := planOf(c.tier, c.long, module...); err != nil || got != c.want {
			t.Errorf("%s, long=%t: got %s, %v; want %s", c.tier, c.long, got, err, c.want)
		}
	}
}

func TestADeclarationThatCannotWorkIsAnError(t *testing.T) {
	const slow = "func TestA(t *T) { testtier.Slow(t) }"
	for _, c := range []struct {
		tier    string
		sources []string
		want    string
	}{
		{"quick", []string{"a", "func helper(t *T) { testtier.Slow(t) }"}, "not in a helper"},
		{"quick", []string{"a", "func TestA(t *T) { if x { testtier.Slow(t) } }"}, "not in a helper"},
		{"quick", []string{"a", "func TestA(t *T) { testtier.Basic(t) }"}, "a/a_test.go:2:20: testtier.Slow is for unit tests"},
		{"rest", []string{"a", "const _ = testtier.Processes;" + slow}, "testtier.Slow is for unit tests"},
		{"quick", []string{"a", slow, "b", "func TestA(t *T) {}"}, "TestA has different tiers in a and b"},
		{"slow", []string{"a", slow, "b", "func TestA(t *T) {}; func TestB(t *T) { testtier.Slow(t) }"}, "TestA has different tiers in a and b"},
		{"quick", []string{"a", `import tt "ursula/integration/lib/testtier"`}, "without another name"},
		{"quick", []string{"a", "func TestA(t *T) { testtier.LongOnly(t) }"}, "LongOnly is for suites"},
		{"rest", []string{"a", "//go:build invariants\nconst _ = testtier.Processes; func TestA(t *T) {}"}, "without the tag invariants"},
		{"quick", []string{"a", "const _ = testtier.OwnTarget; func TestA(t *T) {}"}, "no command in " + stagesFile},
		{"basic", []string{"a", slow}, "no tests"},
	} {
		if got, err := planOf(c.tier, false, c.sources...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s of %q: got %s, %v; want an error with %q", c.tier, c.sources, got, err, c.want)
		}
	}
}
