package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/core/node/buckets"
	"ursula/core/node/replica"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// addBuckets writes the entries of many buckets, with few commands.
func addBuckets(t *testing.T, n *Node, count int) {
	t.Helper()
	batch := new(stream.MetadataBatch)
	for i := range count {
		batch.Sets = append(batch.Sets, namespace.Restored(fmt.Sprintf("old-%05d", i), 1, 1))
		if len(batch.Sets) < 500 && i < count-1 {
			continue
		}
		if err := n.proposer.Do(t.Context(), replica.MetadataGroup, &stream.Command{Op: stream.OpMetadata, Metadata: batch}); err != nil {
			t.Fatal(err)
		}
		batch = new(stream.MetadataBatch)
	}
}

// countedEntries counts the metadata entries that are listed.
type countedEntries struct {
	buckets.Cluster
	listed int
}

func (c *countedEntries) Entries(ctx context.Context, q namespace.Query) (namespace.Listing, error) {
	listing, err := c.Cluster.Entries(ctx, q)
	c.listed += len(listing.Entries)
	return listing, err
}

func TestOperationsOnOneBucketDoNotReadTheOthers(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		addBuckets(t, n, 100)
		ctx, cluster := t.Context(), &countedEntries{Cluster: registryCluster(n)}
		local := buckets.Local{Cluster: cluster, Groups: n.groups}
		cluster.Policy = buckets.NewPolicy(buckets.PolicyOptions{Groups: n.groups, Service: func() buckets.Service { return local }})
		if err := local.Create(ctx, "first", namespace.Settings{}); err != nil || cluster.Policy.Created("old-00099") == 0 {
			t.Fatalf("the cache is not filled: %v", err)
		}

		cluster.listed = 0
		if err := local.Create(ctx, "docs", namespace.Settings{TTL: 60}); err != nil || cluster.Policy.Of("docs").TTL != 60 {
			t.Errorf("create: %v, %+v", err, cluster.Policy.Of("docs"))
		}
		if _, err := local.Configure(ctx, "docs", []byte(`{"ttl_seconds":90}`)); err != nil || cluster.Policy.Of("docs").TTL != 90 {
			t.Errorf("configure: %v, %+v", err, cluster.Policy.Of("docs"))
		}
		if err := local.Delete(ctx, "docs"); err != nil || cluster.Policy.Created("docs") != 0 {
			t.Errorf("delete: %v, %+v", err, cluster.Policy.Of("docs"))
		}
		if page, err := local.List(ctx, "old-", "old-00010", 2); err != nil || len(page) != 2 || page[0].Name != "old-00011" {
			t.Errorf("list: %v, %+v", err, page)
		}
		if cluster.listed > 10 || cluster.Policy.Created("old-00099") == 0 {
			t.Errorf("%d entries were listed, or the cache has lost other buckets", cluster.listed)
		}
	})
}

func TestConcurrentCreationsStopAtTheLimitOfBuckets(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		const room = 3
		addBuckets(t, n, namespace.MaxBuckets-room)
		// The built-in bucket does not count.
		if _, err := n.Buckets().Configure(t.Context(), stream.DefaultBucket, []byte(`{"ttl_seconds":60}`)); err != nil {
			t.Fatal(err)
		}
		var created atomic.Int64
		var all sync.WaitGroup
		for i := range 16 {
			all.Go(func() {
				err := n.Buckets().Create(t.Context(), fmt.Sprint("new-", i/2), namespace.Settings{})
				if err == nil {
					created.Add(1)
				} else if !errors.Is(err, namespace.ErrTooMany) && !errors.Is(err, namespace.ErrExists) {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if found, err := n.Buckets().List(t.Context(), "new-", "", 100); err != nil || len(found) != room || created.Load() != room {
			t.Errorf("%d creations have succeeded, and there are %d new buckets; %v", created.Load(), len(found), err)
		}
	})
}
