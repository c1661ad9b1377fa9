package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/base/feature"
	"ursula/core/stream"
)

// The flush is the group's first command after the cluster's upgrade, so it has to raise the
// group's version itself.
func TestAFlushInPiecesRaisesAnOldGroup(t *testing.T) {
	var common atomic.Uint64
	known := func(c *trio) {
		c.tune = func(o *Options) { o.Cluster.FeatureVersion, o.FlushRanges = common.Load, 2 }
	}
	onTrio(t, known, func(t *testing.T, c *trio) {
		common.Store(feature.FlushPieces - 1)
		leader, _ := c.leads("v1/a")
		mustCreate(t, leader.Node, creation("v1/a", octets))
		time.Sleep(time.Minute)
		g := leader.store.replicas[leader.group("v1/a").ID].Load()
		entriesOfAFlush := func() uint64 {
			f := stream.Flush{Object: g.NextObject()}
			for i := range 6 {
				f.Ranges = append(f.Ranges, stream.FlushedRange{Name: stream.Name(fmt.Sprint("v1/gone", i)), To: 1})
			}
			before := g.Applied()
			if err := g.Commit(t.Context(), f); err != nil {
				t.Fatal(err)
			}
			return g.Applied() - before
		}
		common.Store(feature.FlushPieces)
		if n := entriesOfAFlush(); n < 4 {
			t.Errorf("%d entries for the upgrade and three pieces", n)
		}
		settled()
		wantEqualReplicas(t, c)
	})
}
