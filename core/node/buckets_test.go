package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"ursula/core/node/buckets"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// A bucket is the same through all nodes, also after its groups were split.
func TestBucketsOfACluster(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		ctx := t.Context()
		create := func(peer int, path string) error {
			_, err := c.peers[peer].Create(ctx, &stream.Command{Name: stream.Name("docs/" + path), ContentType: octets, Data: []byte("hello"), Expiry: stream.Forever()})
			return err
		}
		if err := create(0, "a"); !errors.Is(err, stream.ErrNoBucket) {
			t.Fatalf("in no bucket: %v", err)
		}
		if err := c.peers[0].Buckets().Create(ctx, "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		for i := range 12 {
			if i == 6 {
				c.split(1, false)
			}
			if err := create(i%3, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range c.peers {
			if err := p.Buckets().Delete(ctx, "docs"); !errors.Is(err, stream.ErrBucketNotEmpty) {
				t.Errorf("delete: %v", err)
			}
			if u, err := p.Buckets().Usage(ctx, "docs"); err != nil || u.Streams != 12 || u.Bytes != 60 || u.Written != 60 || u.Appends != 12 {
				t.Errorf("%+v, %v", u, err)
			}
			found, more, err := p.Buckets().Streams(ctx, "docs/", "docs/1", 5)
			if fmt.Sprint(names(found)) != "[docs/10 docs/11 docs/2 docs/3 docs/4]" || !more || err != nil {
				t.Errorf("%v, %v, %v", names(found), more, err)
			}
		}
		for i := range 12 {
			if err := c.peers[i%3].Delete(ctx, stream.Name(fmt.Sprint("docs/", i))); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.peers[1].Buckets().Delete(ctx, "docs"); err != nil {
			t.Fatal(err)
		}
		for i := range 12 {
			if err := create(i%3, fmt.Sprint(i)); !errors.Is(err, stream.ErrNoBucket) {
				t.Errorf("in the deleted bucket: %v", err)
			}
		}
	})
}

// dying is a node that dies when it has deleted a bucket, before it tells the groups.
type dying struct{ buckets.Cluster }

func (d dying) Apply(ctx context.Context, c stream.Command) (uint64, error) {
	if c.Fence == stream.FenceRemoved {
		return 0, errors.New("dead")
	}
	return d.Cluster.Apply(ctx, c)
}

// The figures of a bucket begin with it, also if no group has heard that another one of its name
// was deleted.
func TestFiguresOfANewBucket(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		ctx := t.Context()
		for range 2 {
			if err := n.Buckets().Create(ctx, "docs", namespace.Settings{}); err != nil {
				t.Fatal(err)
			}
			c := creation("docs/a", octets)
			c.Data = []byte("hello")
			mustCreate(t, n, c)
			if u, err := n.Buckets().Usage(ctx, "docs"); err != nil || u.Appends != 1 || u.Written != 5 {
				t.Errorf("%+v, %v", u, err)
			}
			mustDelete(t, n, "docs/a")
			if err := (namespace.Registry{Cluster: dying{registryCluster(n)}}).Delete(ctx, "docs"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
	})
}

func names(all []stream.Info) (names []stream.Name) {
	for _, i := range all {
		names = append(names, i.Name)
	}
	return names
}

// registryCluster is the cluster as a node's registry of buckets sees it.
func registryCluster(n *Node) buckets.Cluster {
	return buckets.Cluster{Groups: n.groups, Proposer: n.proposer, Policy: n.policy, Clock: n.proposer.now}
}
