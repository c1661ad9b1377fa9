// Command scope decides which suites a run of the tests leaves out (see testtier.Suite). Run it in
// the root of the checkout:
//
//	scope       prints what is left out, and why
//	scope -env  prints the environment variables that leave it out, one on each line
//
// It compares the working tree with the commit in .ci/base, at which all tests have passed, and
// looks the changed files up in .ci/inputs. If in doubt, it leaves nothing out.
package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
)

const (
	baseFile   = ".ci/base"
	inputsFile = ".ci/inputs"
)

func main() {
	printsEnvironment := flag.Bool("env", false, "print environment variables instead of the summary")
	flag.Parse()
	inputs, err := readTable(inputsFile)
	if err != nil {
		fmt.Fprintln(os.Stderr, "scope:", err)
		os.Exit(1)
	}
	chosen := chooseForCheckout(inputs)
	if !*printsEnvironment {
		fmt.Print(chosen.summary())
		return
	}
	for _, variable := range chosen.environment() {
		fmt.Println(variable)
	}
}

func chooseForCheckout(inputs table) scope {
	base, err := os.ReadFile(baseFile)
	if err != nil {
		return scope{doubt: err.Error()}
	}
	changed, err := readChanges(".", strings.TrimSpace(string(base)))
	if err != nil {
		return scope{doubt: err.Error()}
	}
	return choose(inputs, changed)
}
