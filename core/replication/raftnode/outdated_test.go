package raftnode_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/enginetest"
)

// The news that a leadership is over reaches the engine a moment after Raft knows
// it, and on a busy machine later. These tests hold the news back, and look at
// what such an engine still claims.

// newUninformed is a cluster whose engines hear of their first leadership, and of
// nothing after it.
func newUninformed(t *testing.T, initialVoters ...string) *enginetest.Cluster {
	c := enginetest.NewCluster(t)
	c.InitialVoters, c.Hold = initialVoters, make(chan struct{})
	c.StartAll()
	return c
}

func inform(c *enginetest.Cluster) {
	close(c.Hold)
	synctest.Wait()
}

// A node that has voted for its successor itself is in no majority that says
// there is none.
func TestALeaderThatVotedForAnotherConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUninformed(t, "a", "b", "c")
		c.Create()
		id, old := c.Leader()
		loyal, successor := c.Others(id)[0], c.Others(id)[1]
		c.Net.Cut(func(from, to string) bool {
			return from == loyal && to == successor || from == successor && to == loyal
		})
		if err := old.Transfer(t.Context(), successor); err != nil {
			t.Fatal(err)
		}
		_, next := c.Leader(successor)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		if !old.Leads() {
			t.Fatal("the old leader has heard of its end")
		}
		wantNoLeader(t, old, 500*time.Millisecond)
		inform(c)
		c.Net.Heal()
		c.Agree("1")
		c.Close()
	})
}

// What a later leader committed is no position of the one before: in the earlier
// term, another entry may have had that index.
func TestAnOutdatedLeaderHasNoPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUninformed(t, "a", "b", "c")
		c.Create()
		id, old := c.Leader()
		c.Net.Isolate(id)
		_, next := c.Leader(c.Others(id)...)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		if got := grouptest.Content(t, old, "v1/a"); got != "1" || !old.Leads() {
			t.Fatalf("the old leader has %q and leads=%v", got, old.Leads())
		}
		if p, leads := old.Position(); leads {
			t.Errorf("position of an outdated leader: %+v", p)
		}
		inform(c)
		c.Agree("1")
		c.Close()
	})
}
