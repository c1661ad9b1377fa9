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

// stalling is a transport on which entries for one node wait while there is no room.
type stalling struct {
	*rafttest.Transport
	to   raft.ServerID
	room chan struct{}
}

func (s stalling) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if id == s.to && len(request.Entries) > 0 {
		s.room <- struct{}{}
		defer func() { <-s.room }()
	}
	return s.Transport.AppendEntries(id, to, request, response)
}

// A follower answers heartbeats and gets no entries, and the leader is to transfer its place
// to it more than once. The leader loses its place another way, and serves when it is
// elected again.
func TestALeaderServesAfterTransfersThatStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		room := make(chan struct{}, 1)
		c.Stop("a")
		c.Nodes["a"].Wrap = func(t *rafttest.Transport) raftgroup.Transport { return stalling{t, "b", room} }
		a := c.Restart("a")
		c.Take("a")
		c.Agree("")
		room <- struct{}{}
		enginetest.Propose(t, a, *enginetest.Appended("v1/a", "1"))
		for range 3 {
			go func() { _ = a.Transfer(t.Context(), "b") }()
			time.Sleep(5 * time.Second)
		}
		elect(c, "c", election.Failure{Leader: "a"})
		c.Leader("c")
		<-room
		time.Sleep(time.Minute)
		c.Take("a")
		enginetest.Propose(t, a, *enginetest.Appended("v1/a", "2"))
		c.Agree("12")
		c.Close()
	})
}

// The reconciler and an operator may ask for the same transfer.
func TestTheSameTransferTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Net.Delay(10 * time.Millisecond)
		c.Create()
		c.Take("a")
		c.Agree("")
		a := c.Node("a")
		term := a.Term()
		for range 3 {
			go func() { _ = a.Transfer(t.Context(), "b") }()
		}
		if _, b := c.Leader("b"); b.Term() != term+1 {
			t.Errorf("term %d became %d", term, b.Term())
		}
		c.Close()
	})
}
