package raftnode_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/election"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// wantNoLeader checks that e confirms nothing, even given time.
func wantNoLeader(t *testing.T, e *raftgroup.Engine, timeout time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := e.Confirm(ctx); !errors.Is(err, group.ErrNoLeader) {
		t.Errorf("Confirm: %v", err)
	}
	if _, err := e.ReadIndex(ctx, "", 0); !errors.Is(err, group.ErrNoLeader) {
		t.Errorf("ReadIndex: %v", err)
	}
}

// A leader that is cut off does not know what became of its proposal, and stops
// serving; the others go on; afterwards all agree.
func TestALeaderIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, old := c.Leader()
		if len(old.Voters()) == 1 {
			t.Error("one of three is an only voter")
		}
		enginetest.Propose(t, old, *enginetest.Appended("v1/a", "1"))
		c.Net.Isolate(id)
		wantNoLeader(t, old, 100*time.Millisecond) // it still believes to lead
		if _, err := old.Propose(t.Context(), enginetest.Appended("v1/a", "lost")); !errors.Is(err, group.ErrUnknownOutcome) {
			t.Errorf("proposal without a quorum: %v", err)
		}
		_, next := c.Leader(c.Others(id)...)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "2"))
		wantNoLeader(t, old, 10*time.Second)
		c.Net.Heal()
		time.Sleep(time.Minute)
		c.Agree("12")
		if e := next.Elections(); e.Won != 1 || e.Begun < 1 || e.Changes != 2 {
			t.Errorf("the second leader counts %+v", e)
		}
		if e := old.Elections(); e.Won != 1 || e.Changes != 2 {
			t.Errorf("the first leader counts %+v", e)
		}
		c.Close()
	})
}

// A leader that still sends and no longer hears cannot commit. It gives up, for
// as long as it sends heartbeats nobody else could be elected.
func TestALeaderThatHearsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, old := c.Leader()
		c.Net.Cut(func(_, to string) bool { return to == id })
		_, next := c.Leader(c.Others(id)...)
		wantNoLeader(t, old, time.Second)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		c.Net.Heal()
		c.Agree("1")
		c.Close()
	})
}

// A leader that hears and can no longer send is replaced as well.
func TestALeaderThatNobodyHears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, old := c.Leader()
		c.Net.Cut(func(from, _ string) bool { return from == id })
		_, next := c.Leader(c.Others(id)...)
		wantNoLeader(t, old, time.Second)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		c.Net.Heal()
		c.Agree("1")
		c.Close()
	})
}

// A follower that comes back after a long time alone does not depose the leader.
func TestAReturningFollowerDisturbsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		term := leader.Term()
		c.Net.Isolate(c.Others(id)[0])
		time.Sleep(10 * time.Minute)
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))
		c.Net.Heal()
		time.Sleep(time.Minute)
		if leader.Term() != term {
			t.Errorf("term %d became %d", term, leader.Term())
		}
		c.Agree("1")
		c.Close()
	})
}

// Leadership goes where it is sent, and what was acknowledged before is served
// there.
func TestTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Net.Delay(10 * time.Millisecond)
		c.Create()
		want := ""
		for _, to := range []string{"b", "c", "a", "b"} {
			id, leader := c.Leader()
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", to))
			want += to
			if id == to {
				continue
			}
			if err := leader.Transfer(t.Context(), to); err != nil {
				t.Fatalf("transfer from %s to %s: %v", id, to, err)
			}
			c.Leader(to)
			c.Agree(want)
		}
		c.Close()
	})
}

// Without a majority nobody leads, and with it again somebody does.
func TestWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, _ := c.Leader()
		rest := c.Others(id)
		c.Stop(id)
		c.Stop(rest[0])
		left := c.Node(rest[1])
		wantNoLeader(t, left, time.Minute)
		c.Restart(rest[0])
		_, leader := c.Leader()
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))
		c.Restart(id)
		c.Agree("1")
		c.Close()
	})
}

func elect(c *enginetest.Cluster, id string, f election.Failure) {
	go f.Elect(c.T.Context(), id, []election.Replica{c.Node(id)})
}

// Where it is known that the leader's process has ended, nobody waits for the
// silence to be long enough; one survivor campaigns, and the group goes on.
func TestADeadLeaderIsSucceededAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		time.Sleep(time.Minute)
		id, _ := c.Leader()
		c.Stop(id)
		for _, other := range c.Others(id) {
			elect(c, other, election.Failure{Leader: id})
		}
		began := time.Now()
		_, next := c.Leader()
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("took %v", took)
		}
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		c.Agree("1")
		c.Close()
	})
}

// The first survivor lacks an entry, so that only the second can be elected: that one
// does not wait for its turn.
func TestTheSurvivorWithTheLongerLogCampaignsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		rest := c.Others(id)
		c.Agree("")
		c.Net.Cut(func(from, to string) bool { return from == id && to == rest[0] })
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))
		c.Stop(id)
		c.Net.Heal()
		term := c.Node(rest[1]).CurrentTerm()
		for _, other := range rest {
			elect(c, other, election.Failure{Leader: id})
		}
		synctest.Wait()
		if next := c.Node(rest[1]); !next.Leads() || next.Term() != term+2 {
			t.Errorf("term %d became %d, in which %s leads: %v", term, next.CurrentTerm(), rest[1], next.Leads())
		}
		c.Agree("1")
		c.Close()
	})
}

// Where nobody leads, the survivors campaign one after the other: nobody before it is
// its turn, and the next one when the first does not.
func TestSurvivorsTakeTurns(t *testing.T) {
	for _, looking := range [][]string{{"a", "b", "c"}, {"b", "c"}, {"c"}} {
		synctest.Test(t, func(t *testing.T) {
			c := enginetest.NewCluster(t, "a", "b", "c")
			for _, id := range looking {
				elect(c, id, election.Failure{})
			}
			began := time.Now()
			id, leader := c.Leader()
			if took := time.Since(began); id != looking[0] || took > time.Second {
				t.Errorf("%v look: %s leads after %v", looking, id, took)
			}
			if leader.Term() != 2 {
				t.Errorf("%v look: term %d", looking, leader.Term())
			}
			c.Close()
		})
	}
}

// A node that hears from the leader does not campaign against it.
func TestALivingLeaderIsNotSucceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		term := leader.Term()
		time.Sleep(time.Minute)
		for _, other := range c.Others(id) {
			elect(c, other, election.Failure{Leader: id, Silence: time.Second})
			elect(c, other, election.Failure{Leader: "somebody"})
			elect(c, other, election.Failure{})
		}
		time.Sleep(time.Minute)
		if leader.Term() != term {
			t.Errorf("term %d became %d", term, leader.Term())
		}
		c.Close()
	})
}

// The survivors learn of a failure at different times, so one's first turn can meet another's
// second. Whether the votes are split, or the second campaign begins just after its node has voted,
// nobody waits for an election timeout.
func TestCampaignsThatCollideCostNoTimeout(t *testing.T) {
	const latency = 4 * time.Millisecond
	for _, initialVoters := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		for late := 190 * time.Millisecond; late < 210*time.Millisecond; late += latency / 10 {
			synctest.Test(t, func(t *testing.T) {
				c := enginetest.NewCluster(t, initialVoters...)
				c.Net.Delay(latency)
				c.Create()
				c.Agree("")
				id, _ := c.Leader()
				c.Stop(id)
				rest := c.Others(id)
				for _, other := range rest[1:] {
					elect(c, other, election.Failure{Leader: id})
				}
				time.Sleep(late)
				elect(c, rest[0], election.Failure{Leader: id})
				time.Sleep(600 * time.Millisecond)
				if !slices.ContainsFunc(rest, func(id string) bool { return c.Node(id).Leads() }) {
					t.Errorf("%d voters, the first in turn %v late: nobody leads", len(initialVoters), late)
				}
				c.Close()
			})
		}
	}
}

// latePreVotes delays a node's requests for pre-votes until the channel is closed.
type latePreVotes struct {
	*rafttest.Transport
	delivered chan struct{}
}

func (l latePreVotes) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	<-l.delivered
	return l.Transport.RequestPreVote(id, to, request, response)
}

// filtered fails the AppendEntries requests that are lost.
type filtered struct {
	*rafttest.Transport
	lost func(to string, request *raft.AppendEntriesRequest) bool
}

func (f filtered) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if f.lost(string(to), request) {
		return rafttest.ErrLost
	}
	return f.Transport.AppendEntries(id, to, request, response)
}

// A node begins to campaign as one of three voters, and the leader then makes it one of five. It
// gets a pre-vote from an empty replica, and the vote of another voter that lags. Two votes must
// not elect it.
func TestACandidateNeedsAMajorityOfItsNewestVoters(t *testing.T) {
	for _, by := range []string{"snapshot", "entries"} {
		t.Run(by, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { reconfigureACandidate(t, by == "snapshot") })
		})
	}
}

func reconfigureACandidate(t *testing.T, bySnapshot bool) {
	c := enginetest.NewTrailing(t, 1, "a", "b", "c")
	c.Create()
	c.Settle()
	c.Close()
	var cut, passOne atomic.Bool
	candidate := latePreVotes{delivered: make(chan struct{})}
	c.Nodes["c"].Wrap = func(t *rafttest.Transport) raftgroup.Transport {
		candidate.Transport = t
		return candidate
	}
	c.Nodes["a"].Wrap = func(t *rafttest.Transport) raftgroup.Transport {
		return filtered{t, func(to string, r *raft.AppendEntriesRequest) bool {
			if to != "c" || len(r.Entries) == 0 || !passOne.Swap(false) {
				return to == "c" && cut.Load()
			}
			// After a late request to take over, a candidate remains one when it accepts entries.
			late := &raft.TimeoutNowRequest{RPCHeader: r.RPCHeader}
			r.Entries = r.Entries[:len(r.Entries)-1]
			return !candidate.Inject(raft.RPC{Command: late, RespChan: make(chan raft.RPCResponse, 1)})
		}}
	}
	for _, id := range c.InitialVoters {
		c.Restart(id)
	}
	lead(c, "a")
	c.Settle()
	cut.Store(true)
	c.Net.Isolate("c")
	a := c.Node("a")
	for _, id := range []string{"d", "e", "f"} {
		c.Admit(id)
	}
	if err := a.Remove(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	enginetest.Propose(t, a, *enginetest.Appended("v1/a", "x"))
	c.Settle()
	if bySnapshot {
		c.Compact("a")
	}
	c.Stop("b")
	c.Start("b")
	c.Net.Isolate("c", "f")
	enginetest.Propose(t, a, *enginetest.Appended("v1/a", "y"))
	time.Sleep(time.Minute)

	c.Net.Cut(func(from, to string) bool { return (from == "f" || to == "f") && from != "c" && to != "c" })
	passOne.Store(!bySnapshot)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_ = c.Node("c").WaitApplied(ctx, c.Node("f").Applied()) // it may refuse what the leader sends
	synctest.Wait()
	close(candidate.delivered)
	time.Sleep(time.Second)
	if c.Node("c").Leads() {
		t.Error("two of five voters have elected a leader, which lacks an acknowledged entry")
	}
	cut.Store(false)
	c.Stop("b")
	c.Net.Heal()
	time.Sleep(time.Minute)
	c.Agree("xy")
	c.Close()
}

func TestCloseAnswersAQueuedTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Create()
		c.Stop("a")
		log := &hangingLog{LogStore: c.Nodes["a"].Options.Logs, healed: make(chan struct{})}
		c.Nodes["a"].Options.Logs = log
		a := c.Restart("a")
		c.Take("a")
		c.Agree("")

		log.hung.Store(true)
		go func() { _ = a.Remove(t.Context(), "c") }() // blocks Raft's main loop
		synctest.Wait()
		answered := make(chan error, 1)
		go func() { answered <- a.Transfer(t.Context(), "b") }()
		synctest.Wait()
		time.AfterFunc(time.Millisecond, func() { close(log.healed) })
		c.Stop("a")
		synctest.Wait()
		if len(answered) == 0 {
			t.Error("the transfer still waits")
		}
	})
}
