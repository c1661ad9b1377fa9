package testtier

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

// SeedVar names the environment variable that selects another seed than the fixed one. The targets
// that explore, such as `make stress` and `make hunt`, draw a value and print it.
const SeedVar = "URSULA_TEST_SEED"

// fixedSeed is the seed of a run without SeedVar.
const fixedSeed = 1

// Seed returns the seed of this run, and logs it. A test takes its random choices from Seed, from
// Random, or from a generator with a constant seed, so that a failure can be repeated.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := parseSeed(os.Getenv(SeedVar))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s=%d", SeedVar, seed)
	return seed
}

// parseSeed refuses 0, for which rapid would draw a seed, and numbers too large for arithmetic in
// JavaScript.
func parseSeed(text string) (uint64, error) {
	if text == "" {
		return fixedSeed, nil
	}
	seed, err := strconv.ParseUint(text, 10, 32)
	if err != nil || seed == 0 {
		return 0, fmt.Errorf("%s is %q, want a number from 1 to 4294967295", SeedVar, text)
	}
	return seed, nil
}

// Random returns a generator whose values depend only on Seed and on the test's name. Each call
// begins the same sequence again. Goroutines may share the generator.
func Random(t testing.TB) *rand.Rand {
	t.Helper()
	name := fnv.New64a()
	_, _ = name.Write([]byte(t.Name())) // never fails
	return rand.New(&lockedSource{source: rand.NewPCG(Seed(t), name.Sum64())})
}

// lockedSource makes a rand.Rand safe for concurrent use: the source is its only state.
type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
