package cluster

import (
	"fmt"
	"os"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAnUpgradeIsRolledBack upgrades two members of the last release and rolls them back. The
// cluster keeps its feature version until all three run this build. Then no member can go back, but
// an edge of the last release still serves.
func TestAnUpgradeIsRolledBack(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release, current := harness.Earlier(t), os.Getenv(harness.BinaryVar)
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags(), Binary: release, Edges: 1})
	writers := scribes(t, c, 4, 100)
	replace := func(program string, ids ...int) {
		for _, id := range ids {
			node := c.Node(id)
			node.Kill()
			node.WithBinary(program)
			node.Restart()
			measure(t, writers, 3)
		}
		requireEqualReplicas(t, c)
	}
	requireWaiting := func(at int, awaited string) {
		const verdict = "feature version %d; version %d waits for nodes that are down or not upgraded: %s\n"
		awaitVerdict(t, c.Node(at), fmt.Sprintf(verdict, harness.LastRelease().FeatureVersion, harness.FeatureVersion, awaited))
	}
	replace(current, 1, 2)
	requireWaiting(1, "3")
	replace(release, 2, 1)
	replace(current, 3)
	requireWaiting(3, "1, 2")
	replace(current, 2, 1)
	awaitVerdict(t, c.Node(1), fmt.Sprintf(`"feature_version": %d`, harness.FeatureVersion), "--json")
	measure(t, writers, 3)
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
	followAtEdges(t, c, "live")

	for _, node := range c.Nodes() {
		node.Kill()
		node.WithBinary(release)
		requireRefusal(t, node, "node.json", "a newer release wrote it")
	}
}
