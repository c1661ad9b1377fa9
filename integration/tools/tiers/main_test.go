package main

import (
	"os"
	"os/exec"
	"testing"

	"ursula/integration/lib/testtier"
)

// The Makefile pipes each tier into the command report.
func TestARaceTierWithoutAChangedPackagePasses(t *testing.T) {
	testtier.Slow(t)
	const pipeline = "go run ./integration/tools/tiers race false | go run ./integration/tools/report"
	cmd := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", pipeline)
	cmd.Dir = "../../.."
	cmd.Env = append(os.Environ(), testtier.ChangedVar+"=none", "CI=true")
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v, want success: %s", err, output)
	}
}
