package client

import (
	"os"
	"os/exec"
	"testing"

	"ursula/integration/harness"
	"ursula/integration/wire"
)

// pythonModules is where `make python-modules` installs the client.
const pythonModules = "python_modules"

func TestPythonReadsAWholeStream(t *testing.T) {
	harness.ParallelBusy(t)
	runPython(t, harness.Start(t, harness.Config{}).URL())
}

// runPython runs the Python client against a server.
func runPython(t *testing.T, url string) {
	t.Helper()
	if _, err := os.Stat(pythonModules); err != nil {
		t.Fatalf("the Python client is not installed: run `make python-modules`")
	}
	cmd := exec.CommandContext(t.Context(), "python3", "whole.py", url+wire.Root+"python")
	cmd.Env = append(os.Environ(), "PYTHONPATH="+pythonModules)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, output)
	}
}
