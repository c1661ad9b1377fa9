package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// choice says which tests of a package belong to a tier.
type choice struct {
	plain  bool // the tests without a declaration
	marked bool // the tests that call Slow or Basic
}

func (c choice) tests(p *testPackage) (names []string) {
	if c.plain {
		names = append(names, p.plain...)
	}
	if c.marked {
		names = append(names, p.marked...)
	}
	return names
}

type tier func(*testPackage) choice

// within returns the part of a tier that is in some folders.
func (t tier) within(dirs []string) tier {
	return func(p *testPackage) choice {
		if !slices.Contains(dirs, p.dir) {
			return choice{}
		}
		return t(p)
	}
}

func tiers(long bool) map[string]tier {
	race := func(p *testPackage, matches bool) choice {
		in := matches && p.isUnit() && !p.declares("NoRace") && (long || !p.declares("RaceSkipsAll"))
		return choice{in, in && (long || !p.declares("RaceSkipsSlow"))}
	}
	return map[string]tier{
		"unit":  func(p *testPackage) choice { return choice{p.isUnit(), p.isUnit()} },
		"quick": func(p *testPackage) choice { return choice{plain: p.isUnit() && !p.declares("SlowPackage")} },
		"slow":  func(p *testPackage) choice { return choice{p.isUnit() && p.declares("SlowPackage"), p.isUnit()} },

		"race":          func(p *testPackage) choice { return race(p, p.concurrent && !p.synctest) },
		"race-synctest": func(p *testPackage) choice { return race(p, p.synctest) },

		"processes": func(p *testPackage) choice { return choice{p.declares("Processes"), p.declares("Processes")} },
		"basic":     func(p *testPackage) choice { return choice{marked: p.declares("Processes")} },
		"rest":      func(p *testPackage) choice { return choice{plain: p.declares("Processes")} },
	}
}

var errNoTests = errors.New("the tier has no tests")

// plan returns the arguments of each go test that a tier needs: one for the packages of which it
// has the plain tests, and one for those of which it has only the marked tests.
func plan(tier tier, packages []*testPackage) (runs [][]string, err error) {
	skip, only := filter{flag: "-skip"}, filter{flag: "-run"}
	for _, p := range packages {
		switch c := tier(p); {
		case c.plain && c.marked:
			skip.add(p, nil)
		case c.plain:
			skip.add(p, p.marked)
		case c.marked && len(p.marked) > 0:
			only.add(p, p.marked)
		}
	}
	for _, f := range []filter{skip, only} {
		if len(f.packages) > 0 {
			runs, err = append(runs, f.arguments()), errors.Join(err, f.check())
		}
	}
	if len(runs) == 0 {
		return nil, errNoTests
	}
	return runs, err
}

// filter is a -skip or -run flag with the packages to which it applies.
type filter struct {
	flag     string
	packages []*testPackage
	names    [][]string // for each package, the tests that the flag is meant to match
}

func (f *filter) add(p *testPackage, names []string) {
	f.packages, f.names = append(f.packages, p), append(f.names, names)
}

// check reports tests that the flag would match by accident, since it applies to all packages.
func (f *filter) check() (err error) {
	owners := map[string]string{}
	for i, p := range f.packages {
		for _, name := range f.names[i] {
			owners[name] = p.dir
		}
	}
	for i, p := range f.packages {
		for _, name := range slices.Concat(p.plain, p.marked) {
			if owner, ok := owners[name]; ok && !slices.Contains(f.names[i], name) {
				err = errors.Join(err, fmt.Errorf("%s has different tiers in %s and %s: rename one", name, owner, p.dir))
			}
		}
	}
	return err
}

func (f *filter) arguments() (args []string) {
	if names := slices.Concat(f.names...); len(names) > 0 {
		args = append(args, f.flag, "^("+strings.Join(names, "|")+")$")
	}
	for _, first := range []bool{true, false} {
		for _, p := range f.packages {
			if p.declares("StartFirst") == first {
				args = append(args, "./"+p.dir)
			}
		}
	}
	return args
}
