package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/buckets"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

func configure(t *testing.T, n *Node, patch string) {
	t.Helper()
	if _, err := n.Buckets().Configure(t.Context(), "docs", []byte(patch)); err != nil {
		t.Fatal(err)
	}
}

// New streams get the expiry that their bucket has for them, and are confirmed with it also after
// the setting has changed.
func TestBucketsGiveStreamsAnExpiry(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{TTL: 60}); err != nil {
			t.Fatal(err)
		}
		want := func(c *stream.Command, created bool, ttl int64) {
			t.Helper()
			if r, err := n.Create(t.Context(), c); err != nil || r.Created != created || r.Info.Expiry.TTL != ttl {
				t.Errorf("%s: %+v, %v, want %v and %d", c.Name, r.Info, err, created, ttl)
			}
		}
		own := creation("docs/own", octets)
		own.Expiry.TTL = 5
		want(creation("docs/a", octets), true, 60)
		want(own, true, 5)
		want(creation("v1/a", octets), true, -1)
		configure(t, n, `{"ttl_seconds":90}`)
		want(creation("docs/a", octets), false, 60)
		want(creation("docs/b", octets), true, 90)
		configure(t, n, `{"ttl_seconds":null}`)
		want(creation("docs/c", octets), true, -1)
	})
}

// A bucket is deleted, and made again with another expiry. A node that has not heard of it makes
// the first stream.
func TestAStreamGetsNoExpiryOfADeletedBucket(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{TTL: 60}); err != nil {
			t.Fatal(err)
		}
		old, err := n.Buckets().Refresh(t.Context(), stream.MetadataStamp{})
		if err != nil || old.Buckets[0].Settings.TTL != 60 {
			t.Fatal(old, err)
		}
		if err := n.Buckets().Delete(t.Context(), "docs"); err != nil {
			t.Fatal(err)
		}
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		n.policy.Adopt(old.Buckets...)
		if r, err := n.Create(t.Context(), creation("docs/a", octets)); err != nil || r.Info.Expiry != stream.Forever() {
			t.Errorf("%+v, %v", r.Info, err)
		}
	})
}

// A bucket keeps everything from now on. A node that has not heard of it deletes nothing.
func TestNothingIsCutByOldSettings(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, n, creation("docs/a", octets))
		for range 10 {
			mustAppend(t, n, addition("docs/a", octets, make([]byte, 100)))
		}
		if !n.retention.Turn(t.Context(), "docs", namespace.Settings{KeepBytes: 100}, new(buckets.Pass)) {
			t.Error("the pass is incomplete")
		}
		if info, err := n.Head(t.Context(), "docs/a"); err != nil || info.First != 0 {
			t.Errorf("it begins at %d: %v", info.First, err)
		}
	})
}

// A bucket never keeps more than its limits, but for what comes within two counts. What was stored
// before is confirmed.
func TestLimitsOfBuckets(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{MaxStreams: 3, MaxBytes: 100}); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			mustCreate(t, n, creation(stream.Name(fmt.Sprint("docs/", i)), octets))
		}
		first := addition("docs/0", octets, make([]byte, 60))
		first.Producer = stream.Producer{ID: "p"}
		mustAppend(t, n, first)
		time.Sleep(2 * buckets.CountEvery)
		if _, err := n.Create(t.Context(), creation("docs/3", octets)); !errors.Is(err, stream.ErrBucketFull) {
			t.Errorf("a stream too many: %v", err)
		}
		if r, err := n.Create(t.Context(), creation("docs/1", octets)); err != nil || r.Created {
			t.Errorf("a stream that exists: %+v, %v", r, err)
		}
		if _, err := n.Append(t.Context(), addition("docs/1", octets, make([]byte, 41))); !errors.Is(err, stream.ErrBucketFull) {
			t.Errorf("too many bytes: %v", err)
		}
		mustAppend(t, n, addition("docs/1", octets, make([]byte, 40)))
		time.Sleep(2 * buckets.CountEvery)
		again := addition("docs/0", octets, make([]byte, 60))
		again.Producer = stream.Producer{ID: "p"}
		if r := mustAppend(t, n, again); !r.Duplicate {
			t.Errorf("repeated: %+v", r)
		}
		closing := stream.Command{Name: "docs/1", Close: true}
		mustAppend(t, n, &closing)
		if err := n.Delete(t.Context(), "docs/0"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * buckets.CountEvery)
		mustCreate(t, n, creation("docs/3", octets))
		mustAppend(t, n, addition("docs/3", octets, make([]byte, 60)))
	})
}

// replaced is the engine of a former leader that has not heard of its successor yet. What that has
// carried out arrives with the next confirmation.
type replaced struct {
	group.Engine
	missed atomic.Pointer[stream.Command]
}

func (e *replaced) Confirm(ctx context.Context) error {
	if c := e.missed.Swap(nil); c != nil {
		if _, err := e.Propose(ctx, c); err != nil {
			return err
		}
	}
	return e.Engine.Confirm(ctx)
}

// An append was acknowledged by another leader, and comes again through the former one. It is not
// refused because the bucket is full.
func TestAFormerLeaderRefusesNothingThatWasStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, engine := small(t, faultfs.New(), Memory), new(replaced)
		o.Groups = 1
		o.wrapEngine = func(e group.Engine) group.Engine { engine.Engine = e; return engine }
		n := open(t, o)
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{MaxBytes: 100}); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, n, creation("docs/a", octets))
		mustAppend(t, n, addition("docs/a", octets, make([]byte, 60)))
		time.Sleep(2 * buckets.CountEvery)
		c := addition("docs/a", octets, make([]byte, 50))
		c.Op, c.Producer = stream.OpAppend, stream.Producer{ID: "p"}
		again := *c
		engine.missed.Store(c)
		if r := mustAppend(t, n, &again); !r.Duplicate {
			t.Errorf("%+v", r)
		}
		closeNode(t, n)
	})
}

// The limits are those of the whole cluster, through any node, also after the leaders have changed.
func TestLimitsHoldForTheCluster(t *testing.T) {
	onTrio(t, func(c *trio) {
		c.tune = func(o *Options) {
			o.Cluster.Count = func(_ context.Context, member string, totals map[string]namespace.Used) (namespace.Count, error) {
				for _, p := range c.peers {
					if n := p.answers.Load(); p.id == member && n != nil {
						return n.BucketPolicy().Count(totals), nil
					}
				}
				return namespace.Count{}, group.ErrNoLeader
			}
		}
	}, func(t *testing.T, c *trio) {
		if err := c.peers[0].Buckets().Create(t.Context(), "docs", namespace.Settings{TTL: 3600, MaxStreams: 20}); err != nil {
			t.Fatal(err)
		}
		made := 0
		fill := func() {
			t.Helper()
			for i := range 40 {
				r, err := c.peers[i%3].Create(t.Context(), creation(stream.Name(fmt.Sprint("docs/", made)), octets))
				if err != nil {
					if !errors.Is(err, stream.ErrBucketFull) {
						t.Fatal(err)
					}
					return
				}
				if r.Info.Expiry.TTL != 3600 {
					t.Fatalf("%+v", r.Info)
				}
				made++
				time.Sleep(buckets.CountEvery)
			}
			t.Fatalf("%d streams", made)
		}
		fill()
		if made < 20 || made > 24 {
			t.Errorf("%d streams", made)
		}
		configure(t, c.peers[1].Node, `{"max_streams":30}`)
		c.stop(c.peers[0])
		c.start(c.peers[0])
		c.ready()
		time.Sleep(4 * buckets.CountEvery)
		fill()
		if made < 30 || made > 34 {
			t.Errorf("%d streams", made)
		}
	})
}

// A bucket that keeps so many bytes of each stream loses older ones, in whole messages.
func TestBucketsKeepSoManyBytes(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, n, creation("docs/a", octets))
		mustCreate(t, n, creation("docs/json", jsonType))
		for range 100 {
			mustAppend(t, n, addition("docs/a", octets, make([]byte, 300)))
			mustAppend(t, n, addition("docs/json", jsonType, []byte("1234567,\n")))
		}
		configure(t, n, `{"keep_bytes":500}`)
		time.Sleep(2 * buckets.RetainEvery)
		for name, first := range map[stream.Name]uint64{"docs/a": 30000 - 300, "docs/json": 900 - 495} {
			if info, err := n.Head(t.Context(), name); err != nil || info.First != first {
				t.Errorf("%s begins at %d, want %d: %v", name, info.First, first, err)
			}
		}
	})
}

// The newest message of a stream stays, however large it is.
func TestBucketsKeepTheNewestMessage(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{KeepBytes: 10}); err != nil {
			t.Fatal(err)
		}
		large := append(bytes.Repeat([]byte("1"), 5000), ",\n"...)
		for name, contentType := range map[stream.Name]string{"docs/a": octets, "docs/json": jsonType} {
			mustCreate(t, n, creation(name, contentType))
			for range 50 {
				mustAppend(t, n, addition(name, contentType, large[4800:]))
			}
			mustAppend(t, n, addition(name, contentType, large))
		}
		time.Sleep(2 * buckets.RetainEvery)
		for _, name := range []stream.Name{"docs/a", "docs/json"} {
			if info, err := n.Head(t.Context(), name); err != nil || info.First == 0 || info.Tail-info.First < uint64(len(large)) {
				t.Errorf("%s has the bytes from %d to %d: %v", name, info.First, info.Tail, err)
			}
		}
	})
}

// A bucket that keeps so many days of each stream loses what is older, also if streams grow all the
// time.
func TestBucketsKeepSoManyDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, small(t, faultfs.New(), Memory)) // the heartbeats of others take long
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{KeepDays: 1}); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, n, creation("docs/a", octets))
		for range 60 {
			mustAppend(t, n, addition("docs/a", octets, make([]byte, 10)))
			time.Sleep(time.Hour)
		}
		info, err := n.Head(t.Context(), "docs/a")
		if err != nil || info.First < 10*(60-28) || info.First > 10*(60-24) {
			t.Errorf("it begins at %d: %v", info.First, err)
		}
		closeNode(t, n)
	})
}
