package cluster

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes | testtier.StartFirst

func TestMain(m *testing.M) { harness.Main(m) }

// smallFlags make little data go through everything that much data would.
func smallFlags() []string {
	return []string{
		"--groups", "4", "--hot-bytes", "4MiB", "--segment-bytes", "1MiB", "--long-poll-timeout", "1s",
	}
}
