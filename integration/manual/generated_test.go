package manual

import (
	"os/exec"
	"testing"

	"ursula/integration/lib/harness"
)

// TestAPIReferencesAreCurrent compares the references of the TypeScript and Python packages with
// their sources. It needs the packages of "make node-modules".
func TestAPIReferencesAreCurrent(t *testing.T) {
	harness.Parallel(t)
	for _, generator := range [][2]string{{"node", "api/typescript.js"}, {"python3", "api/python_api.py"}} {
		if out, err := exec.CommandContext(t.Context(), generator[0], generator[1], "--check").CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", generator[1], err, out)
		}
	}
}
