package raftnode_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// lateVotes is a transport on which votes take longer than any usual election timeout.
type lateVotes struct{ *rafttest.Transport }

func (l lateVotes) RequestVote(id raft.ServerID, to raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	defer time.Sleep(3 * time.Second)
	return l.Transport.RequestVote(id, to, request, response)
}

// The slow voter lacks an entry, so only the other one can win, and only with its vote.
func TestASlowVoterElectsALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		c.Take("a")
		c.Agree("")
		c.Stop("b")
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "1"))
		c.Stop("a")
		c.Stop("c")
		c.Nodes["c"].Wrap = func(t *rafttest.Transport) raftgroup.Transport { return lateVotes{t} }
		c.Restart("c")
		c.Restart("b")
		_, leader := c.Leader("c")
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "2"))
		c.Agree("12")
		c.Close()
	})
}

// A transfer has reached b late, and b lacks an entry. While it campaigns, a request of the leader
// of that term arrives, which then fails. b cannot win, so it must not refuse c for that leader's
// sake.
func TestACandidateForgetsASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		c.Take("a")
		c.Agree("")
		c.Stop("b")
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "1"))
		c.Stop("a")
		var transport *rafttest.Transport
		c.Nodes["b"].Wrap = func(t *rafttest.Transport) raftgroup.Transport {
			transport = t
			return t
		}
		b := c.Restart("b")
		b.Campaign()
		synctest.Wait()
		from := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a")}
		transport.Inject(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: from, Term: b.CurrentTerm()}, RespChan: make(chan raft.RPCResponse, 1)})
		synctest.Wait()
		if leader, _ := b.Leader(); leader != "a" {
			t.Fatalf("b follows %q", leader)
		}
		c.Leader("c")
		c.Agree("1")
		c.Close()
	})
}
