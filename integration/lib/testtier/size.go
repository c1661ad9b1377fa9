package testtier

import (
	"os"
	"testing"
)

// LongVar names the environment variable that selects a long run if it is 1.
const LongVar = "URSULA_TEST_LONG"

// IsLong reports whether this run has all repetitions and deployments, as in `make gate` and `make
// hunt`.
func IsLong() bool { return os.Getenv(LongVar) == "1" }

// IsShort reports whether seeded and exhaustive tests run only a sample, as in `make check` and
// under the race detector.
func IsShort() bool { return testing.Short() }

// Scale returns the first value in a usual run, and the second in a long one.
func Scale[T any](usual, long T) T {
	if IsLong() {
		return long
	}
	return usual
}

// Seeds returns how many of its n seeds a randomized test runs: all, a tenth in a short run, or a
// thirtieth if it is sparse.
func Seeds(n uint64) uint64 {
	switch {
	case sparse():
		return (n + 29) / 30
	case IsShort():
		return (n + 9) / 10
	}
	return n
}

// Stride returns the distance between the steps at which an exhaustive test injects its fault: 1, 7
// in a short run, or 17 if it is sparse. A prime does not fall into step with the repeating
// operations of a history.
func Stride() int {
	switch {
	case sparse():
		return 17
	case IsShort():
		return 7
	}
	return 1
}

// sparse reports whether this is a short run under the race detector, and not a long one. The
// detector makes a test several times slower, and further repetitions show it the same goroutines.
func sparse() bool { return race && IsShort() && !IsLong() }
