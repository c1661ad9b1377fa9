package agent

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAClusterWithoutASecretIsUpgraded has the agent of the last release install this build, with
// no other change of cluster.json. That agent knows nothing of the rule for cluster ports.
func TestAClusterWithoutASecretIsUpgraded(t *testing.T) {
	testtier.In(t, testtier.Terraform, testtier.Releases)
	release, current := harness.Earlier(t), os.Getenv(harness.BinaryVar)
	if !harness.InOwnNetwork(t) {
		return
	}
	s := newSite(t, "a")
	delete(s.wanted, "secret")
	s.nodes["a"]["address"] = "192.0.2.1"
	s.write()
	t.Setenv(harness.BinaryVar, release)
	a := s.start()["a"]

	s.install(current)
	s.write()
	requireWarning := func() {
		t.Helper()
		s.awaitWhole()
		await(t, func(ctx context.Context) error {
			status, err := harness.TryCommandOf(ctx, current, nil, "ctl", "cluster", "status", "--admin", "http://"+a.admin)
			if err == nil && !strings.Contains(status, "warning: the cluster port has no certificates") {
				return errors.New(status)
			}
			return err
		})
	}
	requireWarning()

	// The agent of this build restarts the node too.
	t.Setenv(harness.BinaryVar, current)
	a.killAgent()
	a.startAgent()
	before := s.boots(t)["a"]
	s.wanted["serve"].(map[string]any)["long-poll-timeout"] = "2s"
	s.write()
	harness.Until(t, "the node has restarted", func() bool { return s.boots(t)["a"] != before })
	requireWarning()
}
