package hostile

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// peakMemory is the most memory that the server's process has had, in bytes.
func peakMemory(t *testing.T, server *harness.Server) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", server.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(line, &kib); err != nil {
		t.Fatalf("peak of memory: %v", err)
	}
	return kib << 10
}
