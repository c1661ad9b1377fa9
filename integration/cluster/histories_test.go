package cluster

import (
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// TestLongAndShortHistoriesSideBySide upgrades the members of release 0.9, the last with only short
// histories, one by one. At each step, clients write and follow streams at every member, at an edge
// of 0.9 and at one of this build.
func TestLongAndShortHistoriesSideBySide(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.ParallelBusy(t)
	released := harness.Release(t, "0.9")
	c := Start(t, Config{Edges: 2, S3: s3server.Start(t), Args: []string{"--groups", "3"}, Binary: released})
	earlier, current := c.Edges()[0], c.Edges()[1]
	earlier.Kill()
	earlier.WithBinary(released)
	earlier.Restart()
	upgrade(current)
	earlier.AwaitReady()
	current.AwaitReady()
	writers := scribes(t, c, 3, 500)
	load := driveAt(t, append(c.URLs(), earlier.URL(), current.URL()), 5)
	for _, node := range c.Nodes() {
		measure(t, writers, 10)
		upgrade(node)
		node.AwaitReady()
	}
	measure(t, writers, 10)
	load.finish(t)
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
}
