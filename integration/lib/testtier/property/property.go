// Package property runs property tests with the seed of package testtier. It is a package of its
// own so that only those tests link rapid.
package property

import (
	"flag"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"ursula/integration/lib/testtier"
)

// seedFlag is the only way to give rapid a seed once the process runs. With the value 0, rapid
// draws one.
const seedFlag = "rapid.seed"

// Check is rapid.Check with testtier.Seed. The flag -rapid.seed, which rapid suggests after a
// failure, overrides that seed. Check sets that flag, so it is not for parallel tests.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	if err := setDefaultSeed(testtier.Seed(t)); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, property)
}

// setDefaultSeed sets the flag unless it has a value.
func setDefaultSeed(seed uint64) error {
	if flag.Lookup(seedFlag).Value.String() != "0" {
		return nil
	}
	return flag.Set(seedFlag, strconv.FormatUint(seed, 10))
}
