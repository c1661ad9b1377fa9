package cluster

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestNoServerDropsTheProducerOfAPut upgrades a cluster of release 0.8, behind an edge of each
// build. A server either refuses a PUT with a producer, or every replica records the producer.
func TestNoServerDropsTheProducerOfAPut(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release := harness.Release(t, "0.8")
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags(), Binary: release})
	edge, earlierEdge := c.StartEdge(t), c.StartEdge(t)
	earlierEdge.Kill()
	earlierEdge.WithBinary(release)
	earlierEdge.Restart()
	earlierEdge.AwaitReady()

	first := []byte("first")
	producer := []wire.Field{{Name: "Producer-Id", Value: "p"}, {Name: "Producer-Epoch", Value: "0"}, {Name: "Producer-Seq", Value: "0"}}
	nameAt := func(server *Node) string { return fmt.Sprint("created-at-", server.ID) }
	requireRefusal := func(server *Node) {
		t.Helper()
		reply, err := wire.NewPatient(server.URL()).Create(t.Context(), nameAt(server), first, producer...)
		if err != nil || reply.Status != http.StatusBadRequest {
			t.Fatalf("server %d: %v, %v", server.ID, reply, err)
		}
	}
	for _, node := range c.Nodes() {
		for _, server := range c.All() {
			requireRefusal(server)
		}
		upgrade(node)
		node.AwaitReady()
	}
	for _, server := range []*Node{c.Node(1), c.Node(2), c.Node(3), edge} {
		harness.Await(t, func(ctx context.Context) error {
			reply, err := wire.NewPatient(server.URL()).Create(ctx, nameAt(server), first, producer...)
			if err == nil && !reply.OK() {
				err = fmt.Errorf("server %d: %v: %w", server.ID, reply, errNotYet)
			}
			return err
		})
		reply, err := wire.NewPatient(earlierEdge.URL()).Append(t.Context(), nameAt(server), first, producer...)
		if err != nil || reply.Status != http.StatusNoContent {
			t.Errorf("the repeat of the PUT at server %d: %v, %v", server.ID, reply, err)
		}
	}
	requireRefusal(earlierEdge)
	requireEqualReplicas(t, c)
}
