// Command tiers runs go test on the tests of one tier, which the tests declare with package
// testtier. Run it in the root of the module:
//
//	tiers TIER go test [flags]
//	tiers TIER
//
// The first form appends the packages and a -skip or -run flag to the command. A tier that needs
// both flags runs the command twice. The second form prints the tier's packages and tests.
//
//	unit           all tests that need no ursula process
//	quick, slow    those of `make test`, and the others
//	race           the unit tests of concurrent packages that use real time
//	race-synctest  the unit tests of packages that use virtual time
//	processes      all tests on real processes
//	basic, rest    those of `make test`, and the others
//
// If testtier.ChangedVar is set, the two tiers of the race detector have only those packages.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"ursula/integration/lib/testtier"
)

// nothingToTest is the event with which go test -json ends a package without tests. The command
// report reads the output of a tier, and fails if that has no verdict at all.
const nothingToTest = `{"Action":"skip","Package":"none"}`

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tiers:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: tiers TIER [go test FLAGS]")
	}
	tier, ok := tiers(testtier.IsLong())[args[0]]
	if !ok {
		return fmt.Errorf("unknown tier %q: see go doc ./integration/tools/tiers", args[0])
	}
	packages, err := readModule()
	if err != nil {
		return err
	}
	changed := strings.Fields(os.Getenv(testtier.ChangedVar))
	isNarrowed := len(changed) > 0 && strings.HasPrefix(args[0], "race")
	if isNarrowed {
		tier = tier.within(changed)
	}
	if len(args) == 1 {
		for _, p := range packages {
			for _, test := range tier(p).tests(p) {
				fmt.Println(p.dir, test)
			}
		}
		return nil
	}
	runs, err := plan(tier, packages)
	if isNarrowed && errors.Is(err, errNoTests) {
		fmt.Printf("no changed package has tests in the tier %s\n%s\n", args[0], nothingToTest)
		return nil
	}
	if err != nil {
		return err
	}
	for _, selection := range runs {
		cmd := exec.Command(args[1], slices.Concat(args[2:], selection)...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		err = errors.Join(err, cmd.Run())
	}
	return err
}
