package harness

import (
	"os"
	"os/exec"
	"regexp"
	"testing"
)

// ownNetworkVar is set in the process that InOwnNetwork starts.
const ownNetworkVar = "URSULA_TEST_OWN_NETWORK"

// InOwnNetwork is for a test whose servers need addresses other than loopback. It repeats the test
// in a network namespace that has all addresses of 192.0.2.0/24 and no route to the outside, and
// reports whether the caller is that repetition. Otherwise the caller must return. It calls
// Parallel.
func InOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(ownNetworkVar) != "" {
		return true
	}
	unshare := []string{"--map-root-user", "--net", "sh", "-c", `ip link set lo up && ip address add 192.0.2.1/24 dev lo && exec "$@"`, "sh"}
	if output, err := exec.Command("unshare", append(unshare, "true")...).CombinedOutput(); err != nil {
		t.Skipf("needs Linux with user namespaces, unshare and ip: %v: %s", err, output)
	}
	Parallel(t)
	cmd := exec.CommandContext(t.Context(), "unshare", append(unshare, os.Args[0], "-test.timeout=10m", "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")...)
	cmd.Env = append(os.Environ(), ownNetworkVar+"=1")
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, output)
	}
	return false
}
