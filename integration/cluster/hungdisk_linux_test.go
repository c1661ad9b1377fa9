package cluster

import (
	"context"
	"fmt"
	"testing"

	"ursula/integration/lib/harness"
)

// TestAHungDiskStopsNoGroup hangs the syncs of a node that leads a group, under load through the
// other nodes and an edge. The simulation has the variants of this, and BenchmarkSickNode the
// times.
func TestAHungDiskStopsNoGroup(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{Args: []string{"--groups", "3", "--segment-bytes", "1MiB", "--long-poll-timeout", "1s"}, Edges: 1,
		EdgeArgs: []string{"--long-poll-timeout", "1s"}})
	awaitEvenLeaders(t, c)
	sick := c.Node(2)
	load := driveAt(t, URLs([]*Node{c.Node(1), c.Node(3), c.Node(4)}), 9)
	load.awaitMore(t)

	heal := sick.DelayDisk(harness.Syncs, harness.Hang)
	harness.Await(t, func(ctx context.Context) error {
		return health(ctx, sick, "/readyz", 503, "not ready: its disk has stalled")
	})
	requireHealth(t, "/healthz", 200, "ok", sick)
	awaitMetric(t, sick, "ursula_groups_leading", equals(0))
	awaitMetric(t, sick, `ursula_node_condition{condition="disk_stalled"}`, equals(1))
	awaitVerdict(t, c.Node(1), fmt.Sprintf("not healthy: node %d is unfit: its disk has stalled", sick.ID))
	load.awaitMore(t)
	requireHealth(t, "/readyz", 200, "ready", c.Node(1), c.Node(3), c.Node(4))
	requireStreams(t, sick, fillStreams(t, sick, "forwarded"))

	heal()
	sick.AwaitReady()
	awaitMetric(t, sick, `ursula_node_condition{condition="probation"}`, equals(1))
	load.urls = append(load.urls, sick.URL())
	load.finish(t)
	if err := c.CompareReplicas(t.Context()); err != nil {
		t.Fatal(err)
	}
}
