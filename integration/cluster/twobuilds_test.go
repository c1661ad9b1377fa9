package cluster

import (
	"fmt"
	"os"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestMembersOfTwoBuilds upgrades a cluster one node after the other and stays with each mixture
// for a while. Nodes of both builds get snapshots that the other one has written, and read each
// other's objects in one bucket; their replicas are equal to the byte, with subscriptions and a
// fold.
func TestMembersOfTwoBuilds(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.ParallelBusy(t)
	const count = 4
	args := append(smallFlags(), "--flush-at", "0.01", "--evict-at", "0.02", "--allow-loopback-webhooks")
	c := Start(t, Config{S3: s3server.Start(t), Args: args, Binary: harness.Earlier(t)})
	writers, endpoint := scribes(t, c, 4, 20_000), newHook(t)
	endpoint.setCalm(true)
	for i := range count {
		subscribe(t, c.Node(1+i%3), fmt.Sprintf("hook-%d", i), endpoint.url)
	}
	const rows = "/rooms/rows"
	ok, client, asJSON := succeeds(t), wire.NewPatient(c.Node(1).URL()), wire.Type("application/json")
	ok(client.Create(t.Context(), "/rooms", []byte(`{"compact_state":true}`), asJSON))
	ok(client.Create(t.Context(), rows, array(updates(0, 100, 10)), asJSON))
	awaitHead(t, client, rows, "Stream-Compacted-Offset", "Stream-Next-Offset")
	// The late node gets a snapshot from the other build.
	for _, step := range []struct{ upgraded, late int }{{3, 3}, {2, 1}} {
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
		if got := inSmallPages(t, wire.NewPatient(late.URL()), rows); got != string(array(updates(90, 100, 10))) {
			t.Errorf("the fold at node %d: %.200s", late.ID, got)
		}
		for _, w := range writers {
			w.require(t, c)
		}
	}
}

// TestNodesOfTwoBuildsAnswerForEachOther is the same where each group is on three of five nodes, so
// that most requests go from one build to the other.
func TestNodesOfTwoBuildsAnswerForEachOther(t *testing.T) {
	testtier.In(t, testtier.Releases)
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

// TestNodesOfAnEarlierBuildDivideTheGroups upgrades five nodes under load, one after the other.
// Afterwards each must have only its share of the groups.
func TestNodesOfAnEarlierBuildDivideTheGroups(t *testing.T) {
	testtier.In(t, testtier.Releases)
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
