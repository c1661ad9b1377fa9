package scenario

import (
	"testing"

	"ursula/integration/lib/harness"
)

// Seeds returns how many of its n seeds a randomized test runs: all, a tenth with -short, or a
// thirtieth if it is sampled.
func Seeds(n uint64) uint64 {
	switch {
	case sampled():
		return (n + 29) / 30
	case testing.Short():
		return (n + 9) / 10
	}
	return n
}

// Stride returns the distance between the steps at which an exhaustive test injects its fault: 1, 7
// with -short, or 17 if it is sampled. A prime does not fall into step with the repeating
// operations of a history.
func Stride() int {
	switch {
	case sampled():
		return 17
	case testing.Short():
		return 7
	}
	return 1
}

// sampled reports whether this is a usual run with -short under the race detector. That makes a
// test several times slower, and further repetitions show it the same goroutines.
func sampled() bool { return race && testing.Short() && !harness.Long() }
