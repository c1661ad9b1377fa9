//go:build !linux

package hostile

import (
	"testing"

	"ursula/integration/lib/harness"
)

// peakMemory is known on Linux only.
func peakMemory(*testing.T, *harness.Server) int { return 0 }
