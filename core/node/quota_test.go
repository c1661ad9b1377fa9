package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/node/buckets"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// wantNamedLimit checks an error's identity and a part of its text.
func wantNamedLimit(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("%v, want %q with %q", err, want, text)
	}
}

// inLimitedBuckets runs a test in the built-in bucket and in a created one, with the given
// settings.
func inLimitedBuckets(t *testing.T, patch string, test func(t *testing.T, n *Node, name func(any) stream.Name)) {
	for _, bucket := range []string{stream.DefaultBucket, "docs"} {
		t.Run(bucket, func(t *testing.T) {
			onEachEngine(t, func(t *testing.T, n *Node) {
				if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
					t.Fatal(err)
				}
				if _, err := n.Buckets().Configure(t.Context(), bucket, []byte(patch)); err != nil {
					t.Fatal(err)
				}
				test(t, n, func(path any) stream.Name { return stream.Name(fmt.Sprint(bucket, "/", path)) })
			})
		})
	}
}

func TestAttributesCountTowardMaxBytes(t *testing.T) {
	inLimitedBuckets(t, `{"max_bytes":100}`, func(t *testing.T, n *Node, name func(any) stream.Name) {
		create := func(path string, size int) error {
			c := creation(name(path), octets)
			c.Attributes = make([]byte, size)
			_, err := n.Create(t.Context(), c)
			time.Sleep(2 * buckets.CountEvery)
			return err
		}
		replace := func(size int) error {
			_, err := n.Change(t.Context(), &stream.Command{Op: stream.OpAttributes, Name: name("a"), Attributes: make([]byte, size)})
			time.Sleep(2 * buckets.CountEvery)
			return err
		}
		if err := errors.Join(create("a", 60), create("a", 60)); err != nil {
			t.Fatal(err)
		}
		wantNamedLimit(t, create("b", 41), stream.ErrBucketFull, "max_bytes is 100, the bucket has 60, counting metadata, and the request needs 41 more")
		wantNamedLimit(t, replace(101), stream.ErrBucketFull, "needs 41 more")
		if err := errors.Join(replace(100), replace(100), replace(10), create("b", 90)); err != nil {
			t.Error(err)
		}
		_, err := n.Append(t.Context(), addition(name("a"), octets, []byte("x")))
		wantNamedLimit(t, err, stream.ErrBucketFull, "the bucket has 100")
	})
}

func TestDeletedSourcesCountTowardMaxStreams(t *testing.T) {
	inLimitedBuckets(t, `{"max_streams":3}`, func(t *testing.T, n *Node, name func(any) stream.Name) {
		fork := func(i int) *stream.Command {
			c := creation(name(i+1), octets)
			c.Fork = &stream.Fork{Source: name(i), Requested: stream.Offset{Position: stream.CurrentTail}}
			return c
		}
		mustCreate(t, n, creation(name(0), octets))
		for i := range 2 {
			mustCreate(t, n, fork(i))
			if err := n.Delete(t.Context(), name(i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * buckets.CountEvery)
		_, err := n.Create(t.Context(), fork(2))
		wantNamedLimit(t, err, stream.ErrBucketFull, "max_streams is 3 and the bucket has 3")
		if u, err := n.Buckets().Usage(t.Context(), name(0).Bucket()); err != nil || u.Streams != 1 || u.DeletedStreams != 2 {
			t.Errorf("%+v, %v", u, err)
		}
		if err := n.Delete(t.Context(), name(2)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		mustCreate(t, n, creation(name("new"), octets))
	})
}

func TestAFullBucketAcceptsASnapshotThatLetsItShrink(t *testing.T) {
	inLimitedBuckets(t, `{"max_bytes":100}`, func(t *testing.T, n *Node, name func(any) stream.Name) {
		c := creation(name("a"), octets)
		c.Data = make([]byte, 50)
		id := createdInfo(t, n, c).ID
		mustAppend(t, n, addition(name("a"), octets, make([]byte, 50)))
		publish := func(at, size uint64) error {
			time.Sleep(2 * buckets.CountEvery)
			_, err := n.Change(t.Context(), &stream.Command{
				Op: stream.OpPublish, Name: name("a"), ID: id, Data: make([]byte, size), Snapshot: &stream.Published{At: at, Size: size},
			})
			return err
		}
		wantNamedLimit(t, publish(50, 51), stream.ErrBucketFull, "max_bytes is 100")
		if err := publish(50, 10); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Change(t.Context(), &stream.Command{Op: stream.OpTrim, Name: name("a"), ID: id, Position: 50}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * buckets.CountEvery)
		mustAppend(t, n, addition(name("a"), octets, make([]byte, 40)))
	})
}

func TestExpiryAndRetentionSettingsHoldInEachBucket(t *testing.T) {
	inLimitedBuckets(t, `{"ttl_seconds":3600,"keep_bytes":100,"public_read":true}`, func(t *testing.T, n *Node, name func(any) stream.Name) {
		if ttl := createdInfo(t, n, creation(name("a"), octets)).Expiry.TTL; ttl != 3600 || !n.BucketPolicy().IsPublic(name("a").Bucket()) {
			t.Errorf("the TTL is %d, or the bucket is not public", ttl)
		}
		for range 10 {
			mustAppend(t, n, addition(name("a"), octets, make([]byte, 100)))
		}
		time.Sleep(2 * buckets.RetainEvery)
		if info, err := n.Head(t.Context(), name("a")); err != nil || info.First != 900 {
			t.Errorf("the stream begins at %d: %v", info.First, err)
		}
		if all, err := n.Buckets().List(t.Context(), "", "", 10); err != nil || len(all) != 1 || all[0].Name != "docs" {
			t.Errorf("the buckets are %+v: %v", all, err)
		}
		if err := n.Buckets().Delete(t.Context(), stream.DefaultBucket); !errors.Is(err, namespace.ErrBuiltIn) {
			t.Errorf("deleting the built-in bucket: %v", err)
		}
	})
}

func TestTheBuiltInBucketCountsStreamsFromBeforeItsGroupsUpgrade(t *testing.T) {
	var featureVersion atomic.Uint64
	featureVersion.Store(1)
	tune := func(c *trio) { c.tune = func(o *Options) { o.Cluster.FeatureVersion = featureVersion.Load } }
	onTrio(t, tune, func(t *testing.T, c *trio) {
		_, follow := c.leads("v1/a")
		n := follow[0].Node
		mustCreate(t, n, creation("v1/old", octets))
		featureVersion.Store(2)
		if _, err := n.Buckets().Configure(t.Context(), stream.DefaultBucket, []byte(`{"ttl_seconds":60}`)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if ttl := createdInfo(t, n, creation("v1/a", octets)).Expiry.TTL; ttl != 60 {
			t.Errorf("the TTL is %d", ttl)
		}
		if u, err := n.Buckets().Usage(t.Context(), stream.DefaultBucket); err != nil || u.Streams != 2 {
			t.Errorf("%+v, %v", u, err)
		}
	})
}

func TestRefusalsNameTheLimitsOfNodes(t *testing.T) {
	tune := func(c *trio) { c.tune = func(o *Options) { o.MaxStreams, o.MaxProducers = 1, 1 } }
	onTrio(t, tune, func(t *testing.T, c *trio) {
		write := func(n *Node, producer string) error {
			a := addition("v1/a", octets, []byte("x"))
			a.Producer.ID = producer
			_, err := n.Append(t.Context(), a)
			return err
		}
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		if err := write(c.peers[0].Node, "first"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, p := range c.peers {
			_, err := p.Create(t.Context(), creation("v1/b", octets))
			if want := stream.ErrTooManyStreams.Error() + ": --max-streams is 1, and all 1 are in use on the node"; err == nil || err.Error() != want {
				t.Errorf("node %s: %v", p.id, err)
			}
			wantNamedLimit(t, write(p.Node, "second"), stream.ErrTooManyProducers, "--max-producers is 1")
		}
	})
}

func createdInfo(t *testing.T, n *Node, c *stream.Command) *stream.Info {
	t.Helper()
	r, err := n.Create(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return r.Info
}

// unreachableBuckets is the registry of a node that has not reached group 0 since it started.
type unreachableBuckets struct{ buckets.Service }

func (unreachableBuckets) Get(context.Context, string) (namespace.Bucket, error) {
	return namespace.Bucket{}, store.ErrUnavailable
}

func (unreachableBuckets) Refresh(context.Context, stream.MetadataStamp) (namespace.Changes, error) {
	return namespace.Changes{}, store.ErrUnavailable
}

func TestTheBuiltInBucketNeedsGroup0OnlyOnceItHasHadSettings(t *testing.T) {
	tune := func(c *trio) { c.tune = func(o *Options) { o.Cluster.Buckets = unreachableBuckets{} } }
	onTrio(t, tune, func(t *testing.T, c *trio) {
		for i, p := range c.peers {
			mustCreate(t, p.Node, creation(stream.Name(fmt.Sprint("v1/", i)), octets))
		}
		n := c.peers[0].Node
		reachable := buckets.Local{Cluster: registryCluster(n), Groups: n.groups}
		if _, err := reachable.Configure(t.Context(), stream.DefaultBucket, []byte(`{"ttl_seconds":"x"}`)); err == nil {
			t.Fatal("invalid settings are accepted")
		}
		mustCreate(t, n, creation("v1/still", octets))
		if _, err := reachable.Configure(t.Context(), stream.DefaultBucket, []byte(`{"ttl_seconds":60}`)); err != nil {
			t.Fatal(err)
		}
		for _, p := range c.peers {
			if _, err := p.Create(t.Context(), creation("v1/late", octets)); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("node %s, which does not know the TTL: %v", p.id, err)
			}
		}
	})
}
