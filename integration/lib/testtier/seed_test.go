package testtier

import "testing"

func TestTheSeedIsFixedUnlessTheVariableIsSet(t *testing.T) {
	for text, want := range map[string]uint64{"": fixedSeed, "7": 7, "4294967295": 1<<32 - 1} {
		t.Setenv(SeedVar, text)
		if got := Seed(t); got != want {
			t.Errorf("%s=%q gives the seed %d, want %d", SeedVar, text, got, want)
		}
	}
}

func TestABadSeedIsRefused(t *testing.T) {
	for _, text := range []string{"0", "-1", "4294967296", "1-8", "new"} {
		if seed, err := parseSeed(text); err == nil {
			t.Errorf("%q gives the seed %d", text, seed)
		}
	}
}

func TestRandomDependsOnTheSeedAndTheTest(t *testing.T) {
	t.Setenv(SeedVar, "7")
	first := Random(t).Uint64()
	if again := Random(t).Uint64(); again != first {
		t.Errorf("one seed gives %d and %d", first, again)
	}
	t.Run("another test", func(t *testing.T) {
		if Random(t).Uint64() == first {
			t.Error("two tests get the same value")
		}
	})
	t.Setenv(SeedVar, "8")
	if Random(t).Uint64() == first {
		t.Error("two seeds give the same value")
	}
}
