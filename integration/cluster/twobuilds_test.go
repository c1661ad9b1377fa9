package cluster

import (
	"fmt"
	"os"
	"testing"

	"ursula/integration/harness"
	"ursula/integration/s3server"
)

// TestMembersOfTwoBuilds upgrades a cluster one node after the other and stays with each mixture for a while. Nodes of
// both builds get snapshots that the other one has written, and read each other's objects in one bucket; their replicas
// are equal to the byte.
func TestMembersOfTwoBuilds(t *testing.T) {
	harness.ParallelBusy(t)
	const count = 4
	args := append(smallFlags(), "--flush-at", "0.01", "--evict-at", "0.02", "--allow-loopback-webhooks")
	c := Start(t, Config{S3: s3server.Start(t), Args: args, Binary: harness.Earlier(t)})
	writers, endpoint := scribes(t, c, 4, 20_000), newHook(t)
	endpoint.setCalm(true)
	for i := range count {
		subscribe(t, c.Node(1+i%3), fmt.Sprintf("hook-%d", i), endpoint.url)
	}
	for _, step := range []struct{ upgraded, late int }{{3, 3}, {2, 1}} { // who is late gets a snapshot of the other build
		upgrade(c.Node(step.upgraded))
		late := c.Node(step.late)
		late.Kill()
		measure(t, writers, 300)
		late.Restart()
		awaitCaughtUp(t, c, late)
		awaitShared(t, c)
		measure(t, writers, 5)
		requireEqualReplicas(t, c)
		requireAcknowledged(t, count, writers, c.Nodes()...)
		for _, w := range writers {
			w.require(t, c)
		}
	}
}

// TestNodesOfTwoBuildsAnswerForEachOther is the same where each group is on three of five nodes, so that most requests
// go from one build to the other.
func TestNodesOfTwoBuildsAnswerForEachOther(t *testing.T) {
	harness.ParallelBusy(t)
	args := append(smallFlags(), "--flush-at", "0.01", "--evict-at", "0.02")
	c := Start(t, Config{Nodes: 5, S3: s3server.Start(t), Args: args, Binary: harness.Earlier(t)})
	harness.Await(t, c.AwaitSpread)
	for _, id := range []int{2, 4} {
		upgrade(c.Node(id))
	}
	writers := scribes(t, c, 6, 5000)
	load := drive(t, c, 4)
	measure(t, writers, 100)
	load.finish(t)
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
}

// TestNodesOfAnEarlierBuildDivideTheGroups upgrades five nodes under load, one after the other. Each has every group until all
// are upgraded, and some of them afterwards.
func TestNodesOfAnEarlierBuildDivideTheGroups(t *testing.T) {
	harness.ParallelBusy(t)
	args := append(smallFlags(), "--flush-at", "0.01", "--evict-at", "0.02")
	c := Start(t, Config{Nodes: 5, S3: s3server.Start(t), Args: args, Binary: harness.Earlier(t)})
	writers := scribes(t, c, 6, 5000)
	load := drive(t, c, 4)
	for _, node := range c.Nodes() {
		measure(t, writers, 20)
		upgrade(node)
		node.AwaitReady()
	}
	harness.Await(t, c.AwaitSpread)
	load.finish(t)
	measure(t, writers, 5)
	for _, w := range writers {
		w.require(t, c)
	}
	requireEqualReplicas(t, c)
}

func upgrade(node *Node) {
	node.Kill()
	node.WithBinary(os.Getenv(harness.BinaryVar))
	node.Restart()
}
