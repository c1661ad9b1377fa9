package node

import (
	"errors"
	"sync/atomic"
	"testing"

	"ursula/core/base/feature"
	"ursula/core/store"
	"ursula/core/stream"
)

// The creation is the group's first command after the cluster's upgrade, so it has to raise the
// group's version itself.
func TestACreationWithAProducerWaitsForAllMembers(t *testing.T) {
	var common atomic.Uint64
	known := func(c *trio) { c.tune = func(o *Options) { o.Cluster.FeatureVersion = common.Load } }
	onTrio(t, known, func(t *testing.T, c *trio) {
		common.Store(feature.CreateProducer - 1)
		leader, followers := c.leads("v1/a")
		producer := stream.Producer{ID: "p", Epoch: 2}
		create := func(at *peer) (stream.Result, error) {
			first := creation("v1/a", "text/plain")
			first.Data, first.Producer = []byte("a"), producer
			return at.Create(t.Context(), first)
		}
		for _, p := range c.peers {
			if _, err := create(p); !errors.Is(err, store.ErrNoCreateProducer) {
				t.Fatalf("node %s before the upgrade: %v", p.id, err)
			}
		}
		common.Store(feature.CreateProducer)
		if r, err := create(followers[0]); err != nil || !r.Created || r.Producer != producer {
			t.Fatalf("after the upgrade: %+v, %v", r, err)
		}
		repeat := addition("v1/a", "text/plain", []byte("a"))
		repeat.Producer = producer
		if r, err := leader.Append(t.Context(), repeat); err != nil || !r.Duplicate {
			t.Fatalf("the repeat: %+v, %v", r, err)
		}
		c.wantContent("v1/a", "a")
	})
}
