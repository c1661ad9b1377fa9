package scenario

import "testing"

// Seeds returns how many of its n seeds a randomized test runs: all, or a tenth with -short.
func Seeds(n uint64) uint64 {
	if testing.Short() {
		return (n + 9) / 10
	}
	return n
}
