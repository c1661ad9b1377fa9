package node

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/feature"
	"ursula/core/cold/manifest"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// knowVersion gives a node the cluster's feature version. At 0, the node has no member list.
func knowVersion(o *Options, version func() uint64) {
	o.Cluster.FeatureVersion, o.Cluster.HasMemberList = version, func() bool { return version() > 0 }
}

// The deletion of a bucket must free a deleted source from a fork of 0.2, or fail.
func TestABucketIsNotDeletedInPartWithoutAMemberList(t *testing.T) {
	testtier.Slow(t)
	for _, known := range []uint64{feature.Newest, 0} {
		t.Run(fmt.Sprint("version ", known), func(t *testing.T) {
			var version atomic.Uint64
			version.Store(1)
			onTrio(t, func(c *trio) {
				c.tune = func(o *Options) { knowVersion(o, version.Load) }
			}, func(t *testing.T, c *trio) {
				a := c.peers[0]
				createBuckets(t, a.Node, "aaaa")
				const source, fork = "aaaa/doc", "v1/fork"
				mustCreate(t, a.Node, creation(source, octets))
				mustAppend(t, a.Node, addition(source, octets, filler(0, 1000)))
				mustForkAsRelease02(t, a.Node, fork, source)
				version.Store(feature.Newest)
				for group := range uint32(4) { // upgrades each group
					mustCreate(t, a.Node, creation(inGroup(a.Node, group, "other"), octets))
				}
				mustDelete(t, a.Node, source)
				time.Sleep(100 * time.Millisecond)
				version.Store(known)
				err := a.Buckets().Delete(t.Context(), "aaaa")
				version.Store(feature.Newest)
				if errors.Is(err, store.ErrUnavailable) {
					err = a.Buckets().Delete(t.Context(), "aaaa")
				}
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Minute)
				if _, err := a.Head(t.Context(), source); !errors.Is(err, stream.ErrNotFound) {
					t.Errorf("the deleted bucket still has its stream: %v", err)
				}
			})
		})
	}
}

// A group is upgraded by its first write. That arrives at its leader, which lacks the member list.
func TestALeaderWithoutAMemberListAppliesNoOldRules(t *testing.T) {
	testtier.Slow(t)
	var listless atomic.Pointer[string]
	onTrio(t, func(c *trio) {
		c.tune = func(o *Options) {
			id := o.Directory.Identity().NodeID
			knowVersion(o, func() uint64 {
				if s := listless.Load(); s != nil && *s == id {
					return 0
				}
				return feature.Newest
			})
		}
	}, func(t *testing.T, c *trio) {
		name := inGroup(c.peers[0].Node, 2, "s")
		time.Sleep(10 * time.Minute)
		leader, followers := c.leads(name)
		listless.Store(&leader.id)
		_, err := leader.Create(t.Context(), creation(name, jsonType))
		listless.Store(nil)
		if errors.Is(err, store.ErrUnavailable) {
			_, err = followers[0].Create(t.Context(), creation(name, jsonType))
		}
		if err != nil {
			t.Fatal(err)
		}
		appendRecords(t, followers[0].Node, name, jsonType, 10, 10)
		time.Sleep(10 * time.Minute)
		if w := c.get(followers[0].Node, name, "record=1"); w.Code != http.StatusOK {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

// With too low a version, readers of the heartbeat would misread the store.
func TestWithoutAMemberListOnlyAGroupProvesTheFeatureVersion(t *testing.T) {
	for _, reached := range []uint64{feature.Workers, feature.Newest} {
		t.Run(fmt.Sprint("version ", reached), func(t *testing.T) {
			var version atomic.Uint64
			version.Store(reached)
			var s shared
			onTrio(t, func(c *trio) {
				s, _ = c.inOneBucket()
				tune := c.tune
				c.tune = func(o *Options) { tune(o); knowVersion(o, version.Load) }
			}, func(t *testing.T, c *trio) {
				n := c.peers[0].Node
				for group := range uint32(4) { // upgrades each group
					mustCreate(t, n, creation(inGroup(n, group, "s"), octets))
				}
				time.Sleep(2 * manifest.HeartbeatEvery)
				version.Store(0)
				time.Sleep(2 * manifest.HeartbeatEvery)
				if h, _ := heartbeatIn(t, s); h.FeatureVersion != reached {
					t.Errorf("the heartbeat has version %d", h.FeatureVersion)
				}
				got, err := n.groups.KnownFeatureVersion(0)
				if got != reached || errors.Is(err, store.ErrUnavailable) != (reached < feature.Newest) {
					t.Errorf("the known version is %d: %v", got, err)
				}
			})
		})
	}
}
