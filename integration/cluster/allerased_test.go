package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/rebuild"
	"ursula/integration/lib/s3server"
)

const (
	coldInterval = 10 * time.Second
	// inStore is when an append is in the store for certain.
	inStore = 2 * coldInterval
	// repeated is how many lines an author sends again: more than it writes until inStore.
	repeated = 100
	// beforeTheEnd is how long everybody writes: no whole number of intervals.
	beforeTheEnd = inStore + coldInterval/2
)

// TestEveryDiskIsErased kills all nodes under load and erases their disks. The store gives back
// everything older than inStore, and authors that repeat what they sent last find each line
// there once. The cluster grows again from its first node.
func TestEveryDiskIsErased(t *testing.T) {
	harness.Parallel(t)
	c := Start(t, Config{S3: s3server.Start(t), Args: append(smallFlags(), "--cold-interval", coldInterval.String())})
	all := authors(t, c, 12, 4)
	end := eraseUnderLoad(t, c, all)
	rebuild.Restore(t, c.Store.Bucket, c.Node(1).Dir())
	c.Configure(1, []int{1})
	c.Node(1).Restart()
	var lost atomic.Int64
	together(all, func(a *author) {
		kept, safe := a.kept(t), a.acknowledged(end.Add(-inStore))
		if kept < safe || kept > len(a.times)+1 {
			t.Errorf("%s has %d lines; %d of %d were acknowledged in time", a.name, kept, safe, len(a.times))
		}
		lost.Add(int64(max(len(a.times)-kept, 0)))
	})
	if t.Logf("%d lines were lost", lost.Load()); lost.Load() == 0 {
		t.Error("repeating proves nothing, because all lines are there")
	}
	together(all, func(a *author) { a.repeat(t, repeated) })
	together(all, func(a *author) {
		if kept := a.kept(t); kept != len(a.times)+1 {
			t.Errorf("%s has %d lines of %d after it has repeated its last", a.name, kept, len(a.times)+1)
		}
	})
	for _, id := range []int{2, 3} {
		rejoin(t, c, id)
	}
	requireEqualReplicas(t, c)
}

// eraseUnderLoad returns when the end came.
func eraseUnderLoad(t *testing.T, c *Cluster, all []*author) (end time.Time) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	timer := time.AfterFunc(beforeTheEnd, func() { // the fault that is injected is a moment
		end = time.Now()
		for _, node := range c.Nodes() {
			node.Kill()
		}
		stop()
	})
	defer timer.Stop()
	together(all, func(a *author) { a.write(ctx) })
	<-ctx.Done()
	for _, node := range c.Nodes() {
		empty(t, node)
	}
	return end
}

// rejoin has a node whose disk was erased join the cluster of the first one.
func rejoin(t *testing.T, c *Cluster, id int) {
	t.Helper()
	ctl(t, c.Node(1), "cluster", "add", fmt.Sprintf("%d=%s", id, c.Network.Address(id)), "--no-wait")
	c.Configure(id, []int{1, id})
	c.Node(id).Restart()
	awaitCaughtUp(t, c, c.Node(id))
}
