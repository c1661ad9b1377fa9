package raftgroup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/election"
	"ursula/core/replication/raftgroup"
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
		c := newCluster(t, "a", "b", "c")
		c.create()
		room := make(chan struct{}, 1)
		c.stop("a")
		c.nodes["a"].wrap = func(t *rafttest.Transport) raftgroup.Transport { return stalling{t, "b", room} }
		a := c.restart("a")
		c.take("a")
		c.agree("")
		room <- struct{}{}
		propose(t, a, *appended("v1/a", "1"))
		for range 3 {
			go func() { _ = a.Transfer(t.Context(), "b") }()
			time.Sleep(5 * time.Second)
		}
		c.elect("c", election.Failure{Leader: "a"})
		c.leader("c")
		<-room
		time.Sleep(time.Minute)
		c.take("a")
		propose(t, a, *appended("v1/a", "2"))
		c.agree("12")
		c.close()
	})
}

// The reconciler and an operator may ask for the same transfer.
func TestTheSameTransferTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		c.net.Delay(10 * time.Millisecond)
		c.create()
		c.take("a")
		c.agree("")
		a := c.node("a")
		term := a.Term()
		for range 3 {
			go func() { _ = a.Transfer(t.Context(), "b") }()
		}
		if _, b := c.leader("b"); b.Term() != term+1 {
			t.Errorf("term %d became %d", term, b.Term())
		}
		c.close()
	})
}
