package main

import (
	"fmt"
	"slices"
	"strings"

	"ursula/integration/lib/testtier"
)

// scope says which tests a run has.
type scope struct {
	doubt    string // if not empty, why everything runs; the other fields are then unused
	base     string
	selected []selection
	omitted  []string // suites
	packages []string // folders of the changed packages
}

// selection is a suite that runs.
type selection struct {
	suite string
	input string // the first of its inputs that has changed
}

func choose(inputs table, changed changes) scope {
	for _, file := range changed.files {
		if inputs.isInput(everythingRow, file) {
			return scope{doubt: fmt.Sprintf("%q has changed, which can affect any test", file)}
		}
		if !inputs.knows(file) {
			return scope{doubt: fmt.Sprintf("%q has changed, and is in no row of %s", file, inputsFile)}
		}
	}
	// A package of tests counts as changed with the helpers that it imports.
	paths := slices.Clone(changed.files)
	for _, dir := range changed.importers {
		paths = append(paths, dir+"/")
	}
	s := scope{base: changed.base, packages: slices.Concat(changed.packages, changed.importers)}
	for _, suite := range inputs.suites {
		first := slices.IndexFunc(paths, func(path string) bool { return inputs.isInput(suite, path) })
		if first < 0 {
			s.omitted = append(s.omitted, suite)
		} else {
			s.selected = append(s.selected, selection{suite, paths[first]})
		}
	}
	return s
}

func (s scope) environment() []string {
	if s.doubt != "" {
		return nil
	}
	return []string{
		testtier.OmittedVar + "=" + strings.Join(s.omitted, " "),
		// An empty value would mean that the changes are unknown.
		testtier.ChangedVar + "=" + listOrNone(s.packages),
	}
}

func (s scope) summary() string {
	if s.doubt != "" {
		return fmt.Sprintf("Nothing is left out: %s.\n", s.doubt)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "The base is %.8s, at which all tests have passed. `.ci/run --all` leaves nothing out.\n", s.base)
	for _, each := range s.selected {
		fmt.Fprintf(&text, "runs:     %s, because %q has changed\n", each.suite, each.input)
	}
	for _, suite := range s.omitted {
		fmt.Fprintf(&text, "left out: %s, because none of its inputs in %s has changed\n", suite, inputsFile)
	}
	fmt.Fprintf(&text, "left out: the race detector, except for the changed packages: %s\n", listOrNone(s.packages))
	return text.String()
}

func listOrNone(words []string) string {
	if len(words) == 0 {
		return "none"
	}
	return strings.Join(words, " ")
}
