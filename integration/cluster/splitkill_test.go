package cluster

import (
	"context"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// TestNodesDieWhileTheirGroupsSplit kills nodes as soon as they say that a step of a split is done.
// Nothing that was acknowledged is lost, and groups go on splitting.
func TestNodesDieWhileTheirGroupsSplit(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Nodes: 4, S3: s3server.Start(t), Args: append(smallFlags(), "--groups", "1")})
	writers := scribes(t, c, 8, 1000)
	for range testtier.Scale(1, 2) {
		for _, step := range []string{"group splits", "new group opened", "split is complete"} {
			node := awaitStep(t, c, step)
			node.Kill()
			measure(t, writers, 5)
			node.Restart()
		}
	}
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
}

// awaitStep returns the next node that says something.
func awaitStep(t *testing.T, c *Cluster, step string) (node *Node) {
	t.Helper()
	times := func(n *Node) int { return strings.Count(n.Output(), `msg="`+step+`"`) }
	before := map[*Node]int{}
	for _, n := range c.Nodes() {
		before[n] = times(n)
	}
	harness.Await(t, func(context.Context) error {
		for _, node = range c.Nodes() {
			if times(node) > before[node] {
				return nil
			}
		}
		return errNotYet
	})
	return node
}
