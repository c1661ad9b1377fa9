package cluster

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestAnUpgradeIsRolledBackAndResumed upgrades two members, rolls them back, and upgrades the
// third. The cluster keeps its feature version until all three run this build. Then no member can
// go back.
func TestAnUpgradeIsRolledBackAndResumed(t *testing.T) {
	testtier.In(t, testtier.Releases)
	t.Parallel()
	for _, from := range harness.Outdated(harness.ReleasesFrom(1)) { // 0.1 has no rolling upgrade
		// conditional is the status of an append with an unmet If-Match.
		conditional := http.StatusPreconditionFailed
		if from.FeatureVersion < 2 {
			conditional = http.StatusServiceUnavailable
		}
		t.Run(from.Name, func(t *testing.T) {
			release := harness.Release(t, from.Commit)
			harness.Parallel(t)
			c := Start(t, Config{Args: smallFlags(), Binary: release})
			writers := scribes(t, c, 4, 100)
			step := func(program string, id int) {
				node := c.Node(id)
				node.Kill()
				node.WithBinary(program)
				node.Restart()
				node.AwaitReady()
				measure(t, writers, 3)
			}
			awaitVersion := func(id int, earlier string) {
				awaitVerdict(t, c.Node(id), fmt.Sprintf(`"feature_version": %d`, from.FeatureVersion), "--json")
				const verdict = "feature version %d; version %d waits for nodes that are down or not upgraded: %s\n"
				awaitVerdict(t, c.Node(id), fmt.Sprintf(verdict, from.FeatureVersion, harness.FeatureVersion, earlier))
			}
			current := os.Getenv(harness.BinaryVar)
			step(current, 1)
			step(current, 2)
			awaitVersion(1, "3")
			step(release, 2)
			step(release, 1)
			step(current, 3)
			awaitVersion(3, "1, 2")
			step(current, 2)
			c.Node(1).Kill()
			awaitConditional(t, c.Node(3), conditional)
			step(current, 1)
			awaitVerdict(t, c.Node(1), fmt.Sprintf(`"feature_version": %d`, harness.FeatureVersion), "--json")
			awaitConditional(t, c.Node(3), http.StatusPreconditionFailed)
			measure(t, writers, 3)
			for _, w := range writers {
				w.require(t, c)
			}
			requireEqualReplicas(t, c)

			for _, node := range c.Nodes() {
				node.Kill()
				node.WithBinary(release).Relaunch()
				if status := node.Wait(t.Context()); status == 0 || !strings.Contains(node.LastOutput(), "node.json has version 11") {
					t.Errorf("release %s on the directory of node %d: exit status %d\n%s", from.Name, node.ID, status, node.LastOutput())
				}
			}
		})
	}
}

// awaitConditional appends with If-Match once the stream's group has a leader.
func awaitConditional(t *testing.T, node *Node, want int) {
	t.Helper()
	if reply, err := wire.NewPatient(node.URL()).Create(t.Context(), "conditional", nil); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	harness.Await(t, func(ctx context.Context) error {
		reply, err := wire.New(node.URL()).Append(ctx, "conditional", []byte("x"), wire.Field{Name: "If-Match", Value: `"other"`})
		if err == nil && reply.Status != want {
			err = fmt.Errorf("an append with If-Match: %v, want status %d: %w", reply, want, errNotYet)
		}
		return err
	})
}
