package property

import (
	"flag"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ursula/integration/lib/testtier"
)

// inputs returns the values that Check draws in a process with the given variable and flag.
func inputs(t *testing.T, variable, flagValue string) (values []uint64) {
	t.Setenv(testtier.SeedVar, variable)
	if err := flag.Set(seedFlag, flagValue); err != nil {
		t.Fatal(err)
	}
	Check(t, func(t *rapid.T) { values = append(values, rapid.Uint64().Draw(t, "value")) })
	return values
}

func TestTheSeedDecidesTheInputs(t *testing.T) {
	fixed, other := inputs(t, "", "0"), inputs(t, "1000", "0")
	if !slices.Equal(inputs(t, "", "0"), fixed) {
		t.Error("two runs without a seed have different inputs")
	}
	if slices.Equal(other, fixed) {
		t.Errorf("%s does not change the inputs", testtier.SeedVar)
	}
	if !slices.Equal(inputs(t, "7", "1000"), other) {
		t.Errorf("-%s does not override %s", seedFlag, testtier.SeedVar)
	}
}
