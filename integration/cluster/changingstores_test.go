package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// TestMembersChangeStoresUnderLoad kills one node after the other and starts it with S3 for its
// cold objects, or with its own disk, whatever the others use and wherever the objects are at
// that moment. Clients write and read all the time. In the end everything is on the disks.
func TestMembersChangeStoresUnderLoad(t *testing.T) {
	testtier.LongOnly(t)
	harness.Parallel(t)
	args := append(smallFlags(), "--flush-at", "0.01", "--evict-at", "0.02", "--cold", "")
	c := Start(t, Config{S3: s3server.Start(t), Args: args})
	load, stores := drive(t, c, 4), []string{"", c.Store.Bucket.URL}
	random := testtier.Random(t)
	for range 12 {
		change(c.Nodes()[random.IntN(3)], stores[random.IntN(2)])
	}
	for _, node := range c.Nodes() {
		change(node, "")
	}
	load.end(t)
	purgeFormerStores(t, c)
	harness.Await(t, func(context.Context) error { return leftS3(c) })
	harness.Await(t, func(context.Context) error { return hasObjects(t, c) })
	requireEqualReplicas(t, c)
	for _, w := range load.streams {
		load.require(t, w)
	}
}

func change(node *Node, store string) {
	node.Kill()
	node.WithArgs(append(node.args[:len(node.args):len(node.args)], "--cold", store)...)
	node.Restart()
}

func purgeFormerStores(t *testing.T, c *Cluster) {
	t.Helper()
	for _, node := range c.Nodes() {
		harness.Await(t, node.PurgeFormerStores)
	}
}

// leftS3 is nil when the bucket has no cold objects.
func leftS3(c *Cluster) error {
	found, err := filepath.Glob(filepath.Join(c.Store.Bucket.Dir, "g*", "*.cold"))
	if len(found) > 0 || err != nil {
		return fmt.Errorf("the bucket still has %d objects (%v)", len(found), err)
	}
	return nil
}
