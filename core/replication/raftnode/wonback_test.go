package raftnode_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/election"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// silent is a transport whose peers do not answer when they are to take over.
type silent struct{ *rafttest.Transport }

// TimeoutNow takes as long as a request to a process that was stopped.
func (silent) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error {
	time.Sleep(5 * time.Second)
	return rafttest.ErrLost
}

// A leader loses its place in the midst of a transfer and wins it back before the transfer
// is over. Raft refuses everything until then; the leader serves afterwards.
func TestALeaderThatWinsItsPlaceBackServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		c.Stop("a")
		c.Nodes["a"].Wrap = func(t *rafttest.Transport) raftgroup.Transport { return silent{t} }
		a := c.Restart("a")
		time.Sleep(5 * time.Second)
		if _, leader := c.Leader(); leader != a {
			if err := leader.Transfer(t.Context(), "a"); err != nil {
				t.Fatal(err)
			}
		}
		c.Leader("a")
		go func() { _ = a.Transfer(t.Context(), "b") }()
		time.Sleep(100 * time.Millisecond)
		c.Net.Cut(func(string, string) bool { return true })
		time.Sleep(2 * time.Second)
		if a.Leads() {
			t.Fatal("it leads without a majority")
		}
		c.Net.Isolate("b")
		elect(c, "a", election.Failure{})
		time.Sleep(time.Second)
		if id, _ := c.Node("c").Leader(); id != "a" || a.Leads() {
			t.Fatalf("%q leads during the transfer, and a serves: %v", id, a.Leads())
		}
		c.Leader("a")
		enginetest.Propose(t, a, *enginetest.Appended("v1/a", "1"))
		c.Net.Heal()
		c.Agree("1")
		c.Close()
	})
}
