package cluster

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/wire"
)

// TestAnEdgeReadsColdObjects reads a stream that has left the nodes' memory: through an edge that
// knows the store, and through one that has to ask the nodes.
func TestAnEdgeReadsColdObjects(t *testing.T) {
	harness.Parallel(t)
	flags := []string{"--groups", "4", "--flush-at", "0.00000001", "--evict-at", "0.00000002"}
	c := Start(t, Config{S3: s3server.Start(t), Args: flags})
	node := wire.NewPatient(c.Node(1).URL())
	content := bytes.Repeat([]byte("cold "), 20_000)
	if reply, err := node.Create(t.Context(), "cold", content); err != nil || !reply.OK() {
		t.Fatal(reply, err)
	}
	for how, config := range map[string]harness.Config{
		"from the store": {Args: c.Store.Bucket.Serve(), Env: c.Store.Bucket.Env}, "from the nodes": {},
	} {
		t.Run(how, func(t *testing.T) {
			config.Nodes = c.edgeNodes()
			edge := harness.Start(t, config)
			harness.Await(t, func(ctx context.Context) error { // the flush may not be over
				reply, err := wire.NewPatient(edge.URL()).ReadAll(ctx, "cold")
				if err != nil || !bytes.Equal(reply.Body, content) {
					t.Fatalf("%d bytes of %d: %v, %v", len(reply.Body), len(content), reply.Status, err)
				}
				if edge.Metric("ursula_store_reads_total") == 0 {
					return fmt.Errorf("the edge has read nothing from a store: %w", errNotYet)
				}
				return nil
			})
		})
	}
}
