package scenario

import "testing"

// Seeds returns how many of its n seeds a randomized test runs: all, or a tenth with -short.
func Seeds(n uint64) uint64 {
	if testing.Short() {
		return (n + 9) / 10
	}
	return n
}

// Stride returns the distance between the steps at which an exhaustive test injects its fault: 1, or
// 7 with -short. A prime does not fall into step with the repeating operations of a history.
func Stride() int {
	if testing.Short() {
		return 7
	}
	return 1
}
