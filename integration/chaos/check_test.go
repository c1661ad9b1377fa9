package chaos

import (
	"context"
	"strings"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/wire"
)

// finish has the workload end its work. The time that it has does not depend on how long the faults
// went on.
func finish(t *testing.T, workload *clients.Workload) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healing)
	defer cancel()
	if err := workload.Finish(ctx); err != nil {
		t.Error(err)
	}
}

// requireEqualReplicas wants all nodes to have the same state in the end.
func requireEqualReplicas(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if len(c.Nodes()) == 1 {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), healing)
	defer cancel()
	if err := c.CompareReplicas(ctx); err != nil {
		t.Error(err)
	}
}

// requireSpread wants some groups to have moved and split, which may last longer than the faults,
// and each to be on as many nodes as it is to be.
func requireSpread(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healing)
	defer cancel()
	const moved, split = "msg=moved", `msg="split is complete"`
	for _, text := range []string{moved, split} {
		if err := c.AwaitLogged(ctx, text); err != nil {
			t.Error(err)
		}
	}
	if err := c.AwaitSpread(ctx); err != nil {
		t.Error(err)
	}
	moves, splits := 0, 0
	for _, node := range c.Nodes() {
		moves += strings.Count(node.Output(), moved)
		splits += strings.Count(node.Output(), split)
	}
	t.Logf("%d steps of moves, and %d splits", moves, splits)
}

// succeed has the workload ask a server that is made from the store of the cluster, if there is
// one: after all its outages the store has everything.
func succeed(t *testing.T, c *cluster.Cluster, workload *clients.Workload) {
	t.Helper()
	if c.Store == nil {
		return
	}
	rebuild.AwaitCheckpoints(t, wire.New(c.Node(1).URL()), c.Store.Bucket)
	for _, node := range c.All() {
		node.Kill()
	}
	t.Logf("the store has %d objects that nothing needs", rebuild.Verify(t, c.Store.Bucket))
	successor := rebuild.Start(t, c.Store.Bucket, harness.Config{Args: successorFlags()})
	ctx, cancel := context.WithTimeout(t.Context(), healing)
	defer cancel()
	if err := workload.Successor(ctx, successor.URL()); err != nil {
		t.Error(err)
	}
}

func checkHistory(t *testing.T, workload *clients.Workload) *linear.History {
	t.Helper()
	h, violations := workload.History()
	for _, violation := range violations[:min(len(violations), shown)] {
		t.Errorf("no rule allows this answer: %s", violation)
	}
	begin := time.Now()
	verdict := linear.Check(h, search)
	for _, fault := range verdict.Faults {
		t.Error(fault)
	}
	if len(verdict.Undecided) > 0 {
		t.Errorf("the search timed out for %v", verdict.Undecided)
	}
	t.Logf("%s; judged in %v", tally(h), time.Since(begin).Round(time.Millisecond))
	requireWork(t, h)
	return h
}
