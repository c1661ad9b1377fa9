package raftgroup_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/enginetest"
)

// All followers have the whole log, so Raft would choose the dead one for a transfer.
func TestALeaderThatDropsEntriesIsReplacedWhileAVoterIsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Create()
		c.Take("a")
		c.Settle()
		c.Stop("b")
		a := c.Node("a")
		a.FailRepair()
		for i := 0; i < 60 && !c.Node("c").Leads(); i++ {
			if !a.Heal() {
				t.Fatal("the replica needs no repair")
			}
			time.Sleep(time.Second)
		}
		c.Leader("c")

		a.Campaign()
		c.Settle()
		c.Leader("c")
	})
}

// slowObserver is held up before it notes a change of leadership.
type slowObserver struct {
	grouptest.Recorder
	*enginetest.Holdup
	leads atomic.Bool
}

func (o *slowObserver) Led(leads bool) {
	o.Pass()
	o.leads.Store(leads)
}

// The repair fails while the observer is still being told of the leadership.
func TestALeaderThatDropsEntriesAnnouncesItInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Take("b")
		c.Stop("a")
		observer := &slowObserver{Holdup: enginetest.NewHoldup()}
		c.Nodes["a"].Options.Observer = observer
		a := c.Restart("a")
		c.Settle()
		observer.Armed.Store(true)
		c.Take("a")
		<-observer.Reached
		if a.FailRepair(); a.Leads() {
			t.Error("the replica still serves")
		}
		close(observer.Released)
		c.Leader("b", "c")
		if observer.leads.Load() {
			t.Error("the observer takes the replica for the leader")
		}
	})
}
