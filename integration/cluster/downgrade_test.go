package cluster

import (
	"os"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAnUpgradeIsRolledBack upgrades two members of the last release and rolls them back. Then it
// does so with all three, which is possible while both builds have the same feature version.
func TestAnUpgradeIsRolledBack(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release, current := harness.Earlier(t), os.Getenv(harness.BinaryVar)
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags(), Binary: release})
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
	replace(current, 1, 2)
	replace(release, 2, 1)
	replace(current, 3, 2, 1)
	replace(release, 1, 2, 3)
	for _, w := range writers {
		w.require(t, c)
	}
}
