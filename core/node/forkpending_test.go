package node

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
)

// withStalledCopy runs a test while the fork v1/fork has retained aaaa/doc, and cannot copy it.
func withStalledCopy(t *testing.T, test func(t *testing.T, n *Node, repeat func() error, resume func())) {
	synctest.Test(t, func(t *testing.T) {
		i := &interruption{op: stream.OpCopy}
		n := openInterrupted(t, i)
		createBuckets(t, n, "aaaa")
		mustCreate(t, n, creation("aaaa/doc", octets))
		mustAppend(t, n, addition("aaaa/doc", octets, []byte("0123456789")))
		i.armed.Store(true)
		i.hold.Store(true)
		request := forking(n, "v1/fork", "aaaa/doc", 4, 0)
		repeat := func() error {
			c, f := *request, *request.Fork
			c.Fork = &f
			_, err := n.Create(t.Context(), &c)
			return err
		}
		if err := repeat(); !errors.Is(err, store.ErrUnavailable) {
			t.Fatalf("a stalled copy: %v", err)
		}
		test(t, n, repeat, func() { i.hold.Store(false) })
		closeNode(t, n)
	})
}

func TestARepeatedForkNeedsNoSource(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, n *Node){
		"deleted": func(t *testing.T, n *Node) { mustDelete(t, n, "aaaa/doc") },
		"trimmed": func(t *testing.T, n *Node) {
			info, err := n.Head(t.Context(), "aaaa/doc")
			if err := errors.Join(err, n.writer.trim(t.Context(), &info, 8)); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStalledCopy(t, func(t *testing.T, n *Node, repeat func() error, resume func()) {
				change(t, n)
				if err := repeat(); !errors.Is(err, store.ErrUnavailable) {
					t.Errorf("repeated during the copy: %v", err)
				}
				resume()
				if err := repeat(); err != nil {
					t.Errorf("repeated at the end: %v", err)
				}
				wantContent(t, n, "v1/fork", "0123")
			})
		})
	}
}

func TestADeletionCancelsAPendingFork(t *testing.T) {
	withStalledCopy(t, func(t *testing.T, n *Node, _ func() error, resume func()) {
		mustDelete(t, n, "aaaa/doc")
		if err := n.Delete(t.Context(), "v1/fork"); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("the deletion: %v", err)
		}
		resume()
		settled()
		if _, err := n.Head(t.Context(), "v1/fork"); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("after the deletion: %v", err)
		}
		wantStored(t, n, "aaaa", 0, 0)
		wantStored(t, n, "v1", 0, 0)
		wantEmpty(t, n)
	})
}

// A fork that release 0.2 created cannot copy a source whose object is lost. It keeps the rest, but
// not the source's bucket.
func TestAForkOfLostBytesDoesNotKeepABucket(t *testing.T) {
	var featureVersion atomic.Uint64
	var objects shared
	featureVersion.Store(1)
	onTrio(t, func(c *trio) {
		objects, _ = c.inOneBucket()
		tune := c.tune
		c.tune = func(o *Options) {
			tune(o)
			o.Cluster.FeatureVersion, o.Watermarks.Flush, o.Watermarks.Evict = featureVersion.Load, 1, 2
		}
	}, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		createBuckets(t, n, "aaaa")
		for _, name := range []stream.Name{"damaged", "whole"} {
			mustCreate(t, n, creation("aaaa/"+name, octets))
		}
		appendRecords(t, n, "aaaa/damaged", octets, 50_000)
		mustForkAsRelease02(t, n, "v1/damaged", "aaaa/damaged")
		time.Sleep(time.Minute)
		for object, err := range objects.List(t.Context(), "") {
			if err == nil && strings.HasSuffix(object.Key, ".cold") {
				err = objects.Delete(t.Context(), object.Key)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		mustAppend(t, n, addition("aaaa/whole", octets, []byte("whole")))
		mustForkAsRelease02(t, n, "v1/whole", "aaaa/whole")
		mustDelete(t, n, "aaaa/damaged")
		mustDelete(t, n, "aaaa/whole")
		featureVersion.Store(feature.Newest)
		if err := n.Buckets().Delete(t.Context(), "aaaa"); err != nil {
			t.Fatal(err)
		}
		createBuckets(t, n, "aaaa")
		mustCreate(t, n, creation("aaaa/whole", octets))
		c.wantContent("v1/whole", "whole")
		if _, err := n.Head(t.Context(), "v1/damaged"); err != nil {
			t.Errorf("the damaged fork: %v", err)
		}
		if _, err := n.Head(t.Context(), "aaaa/damaged"); !errors.Is(err, stream.ErrGone) {
			t.Errorf("its source: %v", err)
		}
		mustDelete(t, n, "v1/damaged")
		settled()
		mustCreate(t, n, creation("aaaa/damaged", octets))
		wantStored(t, n, "aaaa", 2, 0)
	})
}

func TestAReleaseThatFailsKeepsNoForkPending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		releases, activations := &interruption{op: stream.OpRelease}, &interruption{op: stream.OpActivate}
		o := small(t, faultfs.New(), RaftWAL)
		o.wrapEngine = func(e group.Engine) group.Engine {
			return &interrupted{Engine: &interrupted{Engine: e, interruption: releases}, interruption: activations}
		}
		n := open(t, o)
		stuck, source, deleted, fork := inGroup(n, 0, "stuck"), inGroup(n, 1, "source"), inGroup(n, 2, "deleted"), inGroup(n, 2, "fork")
		mustCreate(t, n, creation(stuck, octets))
		mustCreate(t, n, creation(source, octets))
		mustCreate(t, n, forking(n, deleted, stuck, stream.CurrentTail, 0))
		releases.hold.Store(true)
		releases.armed.Store(true)
		activations.hold.Store(true) // the driver may try it before the request does
		activations.armed.Store(true)
		mustDelete(t, n, deleted)
		if _, err := n.Create(t.Context(), forking(n, fork, source, stream.CurrentTail, 0)); !errors.Is(err, store.ErrUnavailable) {
			t.Fatalf("the interrupted fork: %v", err)
		}
		activations.armed.Store(false)
		settled()
		if _, err := n.Head(t.Context(), fork); err != nil {
			t.Errorf("the fork is not completed: %v", err)
		}
		closeNode(t, n)
	})
}
