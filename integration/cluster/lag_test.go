package cluster

import (
	"testing"

	"ursula/integration/lib/harness"
)

// TestANodeComesBackAfterTheLogIsGone keeps a node down until the others have thrown
// away the log that it would need, and brings it back while they are written to. That
// it has everything then, and votes, is proved by taking another node away.
func TestANodeComesBackAfterTheLogIsGone(t *testing.T) {
	harness.Parallel(t)
	c, writers := startWritten(t, 20_000, 5)
	late, other := c.Node(3), c.Node(1)
	late.Kill()
	measure(t, writers, 300) // 24 MB, with segments of 1 MiB and hot bytes of 4 MiB
	late.Relaunch()
	measure(t, writers, 50)
	late.AwaitReady()
	awaitCaughtUp(t, c, late)
	other.Kill()
	measure(t, writers, 5)
	for _, w := range writers {
		w.require(t, c)
	}
}
