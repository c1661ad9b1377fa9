package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

func realTable(t *testing.T) table {
	t.Helper()
	inputs, err := readTable(filepath.Join(root, inputsFile))
	if err != nil {
		t.Fatal(err)
	}
	return inputs
}

func selectedSuites(s scope) (suites []string) {
	for _, each := range s.selected {
		suites = append(suites, each.suite)
	}
	return suites
}

func TestWhichSuitesAChangeRuns(t *testing.T) {
	inputs := realTable(t)
	const allButRace = "terraform helm packages browsers proxies releases clients load"
	for file, want := range map[string]string{
		"core/stream/append.go":             "",
		"CHANGELOG.md":                      "",
		baseFile:                            "",
		"terraform/modules/prices.json":     "terraform",
		"infra/helm/ursula/values.yaml":     "helm packages",
		"control/console/assets/console.js": "browsers",
		"docs/operate/relays.md":            "proxies",
		"infra/proxies/haproxy.cfg":         "browsers proxies clients",
		"cmd/ursula/streamcmd/check.go":     "releases clients",
		"cmd/ursula-lambda/main.go":         "terraform packages",
		"core/httpapi/memory.go":            "load",
		"cmd/ursula/config/keys.go":         allButRace,
		"docs/openapi.yaml":                 allButRace,
		"docs/internals/formats/README.md":  allButRace,
	} {
		chosen := choose(inputs, changes{files: []string{file}})
		if got := strings.Join(selectedSuites(chosen), " "); got != want || chosen.doubt != "" {
			t.Errorf("%s runs %q with the doubt %q, want %q", file, got, chosen.doubt, want)
		}
		for _, suite := range chosen.omitted {
			if !strings.Contains(chosen.summary(), "left out: "+suite+", because") {
				t.Errorf("the summary for %s does not name %s:\n%s", file, suite, chosen.summary())
			}
		}
	}
}

func TestInDoubtNothingIsLeftOut(t *testing.T) {
	inputs := realTable(t)
	for _, file := range []string{
		"Makefile", "infra/make/stages.mk", "go.mod", "go.sum", ".ci/run", inputsFile,
		"integration/tools/stages.sh", "infra/new/file.go", "corefile", "integration/client/requirements.txt",
	} {
		chosen := choose(inputs, changes{files: []string{"core/stream/append.go", file}})
		if len(chosen.environment()) > 0 || !strings.Contains(chosen.summary(), file) {
			t.Errorf("%s gives %v and %q, want no variable, and a summary that names it", file, chosen.environment(), chosen.summary())
		}
	}
}

func TestASuiteRunsWhenAHelperOfItsTestsHasChanged(t *testing.T) {
	changed := changes{files: []string{"integration/lib/wire/wire.go"}, importers: []string{"integration/helm"}}
	if got := selectedSuites(choose(realTable(t), changed)); !slices.Equal(got, []string{"helm"}) {
		t.Errorf("the suites are %v, want helm", got)
	}
}

// An input that has moved would no longer run its suite.
func TestEveryInputExists(t *testing.T) {
	for row, inputs := range realTable(t).inputs {
		for _, input := range inputs {
			if input == interfaceRow {
				continue
			}
			info, err := os.Stat(filepath.Join(root, input))
			if err != nil || info.IsDir() != strings.HasSuffix(input, "/") {
				t.Errorf("%s of %s is not a file, or a folder that ends with a slash: %v", input, row, err)
			}
		}
	}
}

// A suite that only one side knows would always run, or be reported as left out although it runs.
func TestTheTableHasTheSuitesThatTestsAndStagesName(t *testing.T) {
	var named []string
	for file, pattern := range map[string]string{
		"integration/lib/testtier/suite.go": `Suite = "(\w+)"`,
		"Makefile":                          `\$\(call suite,(\w+),`,
	} {
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			named = append(named, match[1])
		}
	}
	slices.Sort(named)
	if want := slices.Sorted(slices.Values(realTable(t).suites)); !slices.Equal(slices.Compact(named), want) {
		t.Errorf("tests and stages name %v, but the table has %v", named, want)
	}
}

func TestABadTableIsRefused(t *testing.T) {
	for text, want := range map[string]string{"  a/\n": "continues no row", "x a/\nx b/\n": "given twice"} {
		if _, err := parseTable(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want an error with %q", text, err, want)
		}
	}
}
