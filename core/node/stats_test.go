package node

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"ursula/core/base/pacer"
	"ursula/core/stream"
)

// Prometheus takes any decrease of a counter for a restart, and reports the remaining value as new
// events.
func TestClusterCountersSurviveADroppedReplica(t *testing.T) {
	onMoving(t, withOneGroup, func(t *testing.T, m *moving) {
		m.finish(0)
		p := m.leader(0)
		before := p.ClusterStats().Elections
		m.move(0, p.id, m.outside(0)[0])
		if after := p.ClusterStats().Elections; before.Won == 0 || after.Won < before.Won || after.Begun < before.Begun || after.Changes < before.Changes {
			t.Errorf("%+v with the replica, %+v after it was dropped", before, after)
		}
	})
}

// hungObjects never finish an upload.
type hungObjects struct{ Objects }

func (hungObjects) Put(ctx context.Context, _ string, _ ...[]byte) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestTheFlushBacklogGrowsWhileAnUploadHangs(t *testing.T) {
	onEachEngineWith(t, func(o *Options) {
		objects := o.Objects
		o.Pacer, o.Objects = pacer.New(o.SegmentBytes), func() (Objects, error) {
			store, err := objects()
			return hungObjects{store}, err
		}
	}, func(t *testing.T, n *Node) {
		for i := range int64(10) {
			c := creation(stream.Name(fmt.Sprint("v1/s", i)), octets)
			c.Data = make([]byte, 10_000)
			mustCreate(t, n, c)
			synctest.Wait()
			if got := n.Stats().Background[pacer.Flush].Backlog; got != (i+1)*10_000 {
				t.Errorf("after %d streams, the backlog is %d", i+1, got)
			}
		}
	})
}
