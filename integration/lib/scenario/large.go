package scenario

import (
	"testing"

	"ursula/integration/lib/harness"
)

// Large marks a test that is slow because of its sizes or its simulated time, and that makes one
// call at a time. Smaller tests show the same goroutines to the race detector, so only a long run
// repeats this one under it.
func Large(t *testing.T) {
	t.Helper()
	if race && !harness.Long() {
		t.Skipf("large and sequential: runs without -race, or with %s=1", harness.LongVar)
	}
}
