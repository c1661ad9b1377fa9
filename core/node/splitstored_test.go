package node

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold/heartbeat"
	"ursula/core/replication/group"
)

// Before its first checkpoint, a child may seem to have nothing to store. Its parent reports the
// lag instead, and the heartbeat has no status of the child.
func TestAParentReportsTheLagOfItsNewChild(t *testing.T) {
	var slow atomic.Bool
	onRareCheckpoints(t, withSlowRoots(&slow), func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		name := inGroup(n, 1, "s")
		time.Sleep(6 * time.Minute)
		slow.Store(true)
		mustCreate(t, n, creation(name, octets))
		created := time.Now().UnixMilli()
		appendRecords(t, n, name, octets, 100)
		var splitting sync.WaitGroup
		splitting.Go(func() { c.split(1, true) })
		samples, empty := 0, 0
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			for _, p := range c.peers {
				g := p.groups.Get(4)
				if g == nil || !g.Engine.Leads() {
					continue
				}
				var reporter heartbeat.Reporter
				reporter.Led = func() []heartbeat.Group { return []heartbeat.Group{ledGroup{p.store.get(g.ID)}} }
				status := reporter.Statuses(t.Context())[g.ID]
				if g.Engine.Replica().Backlog().HasCheckpointed() {
					continue
				}
				samples++
				if g.Engine.Replica().Stored() == (group.StorePosition{}) {
					empty++
				}
				if status.Saved {
					t.Error("the heartbeat calls the child saved")
				}
				for _, q := range c.peers {
					if s := q.groups.Get(1).Engine.Replica().Stored(); s.Oldest == 0 || s.Oldest > created {
						t.Errorf("the parent on node %s reports %+v, but a change of %d is not stored", q.id, s, created)
					}
				}
			}
		}
		t.Logf("the child's position is zero in %d of %d samples", empty, samples)
		if samples == 0 {
			t.Error("the child was never seen without a checkpoint")
		}
		slow.Store(false)
		splitting.Wait()
	})
}
