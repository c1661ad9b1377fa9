package node

import (
	"sync/atomic"
	"testing"

	"ursula/core/base/feature"
	"ursula/core/stream"
)

// The creation is the group's first command after the cluster's upgrade, so it has to raise the
// group's version itself.
func TestACreationWithAProducerRaisesAnOldGroup(t *testing.T) {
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
		common.Store(feature.Newest)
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
