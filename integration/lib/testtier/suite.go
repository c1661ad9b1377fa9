package testtier

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Suite is a set of tests that .ci/run leaves out unless one of the suite's inputs has changed.
// The file .ci/inputs lists the inputs of each suite.
type Suite string

// The suites that have tests on real processes.
const (
	Terraform Suite = "terraform" // also the agent, which runs on the machines that it deploys
	Helm      Suite = "helm"
	Browsers  Suite = "browsers"
	Proxies   Suite = "proxies"  // also caches and relays
	Releases  Suite = "releases" // programs of earlier releases, beyond one upgrade from the last
	Clients   Suite = "clients"  // the SDK and the Python package, beyond one test of each feature
	Load      Suite = "load"     // heavy load, beyond one test of each feature
)

// The environment variables with which integration/tools/scope narrows a run. Without them, all
// tests run.
const (
	// OmittedVar lists the suites that are left out, separated by spaces.
	OmittedVar = "URSULA_TEST_OMITTED"
	// ChangedVar lists the folders of the changed packages, relative to the root of the module and
	// separated by spaces.
	ChangedVar = "URSULA_TEST_CHANGED"
)

// OmittedReason begins the message of a test that In has skipped.
const OmittedReason = "left out, because no input has changed"

// In declares that a test, or a subtest, belongs to some suites. It skips the test if the run
// leaves all of them out.
func In(t testing.TB, suites ...Suite) {
	t.Helper()
	if !Runs(suites...) {
		t.Skipf("%s: %v", OmittedReason, suites)
	}
}

// Runs reports whether this run has any of the suites. A package of tests that has changed runs all
// its suites.
func Runs(suites ...Suite) bool {
	omitted := strings.Fields(os.Getenv(OmittedVar))
	isSelected := func(s Suite) bool { return !slices.Contains(omitted, string(s)) }
	return slices.ContainsFunc(suites, isSelected) || packageHasChanged()
}

// packageHasChanged relies on go test, which runs a test in the folder of its package.
func packageHasChanged() bool {
	dir, err := os.Getwd()
	if err != nil {
		return true
	}
	return slices.ContainsFunc(strings.Fields(os.Getenv(ChangedVar)), func(changed string) bool {
		return strings.HasSuffix(filepath.ToSlash(dir), "/"+changed)
	})
}
