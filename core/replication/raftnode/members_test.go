package raftnode_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftnode"
)

func wantVoters(t *testing.T, e *raftgroup.Engine, want ...string) {
	t.Helper()
	got := e.View().Voters
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("voters are %v, want %v", got, want)
	}
}

// A standalone node becomes three while it is being written to. Then any of them
// can go.
func TestGrowFromOneToThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		c.Create()
		w := c.Write()
		c.Admit("b")
		c.Admit("c")
		time.Sleep(time.Second) // until b knows that c may be voted for
		wantVoters(t, c.Node("b"), "a", "b", "c")
		c.Net.Isolate("a")
		wantNoLeader(t, c.Node("a"), 10*time.Second)
		c.Leader("b", "c")
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		c.Agree(w.End())
		c.Close()
	})
}

// A member that is gone for good is replaced while writes go on, and the new one
// carries the group together with one old one.
func TestReplaceADeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		w := c.Write()
		c.Stop("b")
		c.Admit("d")
		id, leader := c.Leader()
		if err := leader.Remove(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		wantVoters(t, leader, "a", "c", "d")
		time.Sleep(time.Second) // until all know it
		if id == "d" {
			t.Fatal("the newcomer leads already")
		}
		c.Stop(id)
		c.Leader()
		c.Agree(w.End())
		c.Close()
	})
}

// Who leads a group of four and removes itself has no vote in the majority that
// confirms its last reads.
func TestALeaderRemovesItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d")
		c.Create()
		w := c.Write()
		id, leader := c.Leader()
		if err := leader.Remove(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		_, next := c.Leader(c.Others(id)...)
		wantVoters(t, next, c.Others(id)...)
		wantNoLeader(t, leader, 10*time.Second)
		c.Stop(id)
		c.Agree(w.End())
		c.Close()
	})
}

// A leader whose own removal cannot be committed is not confirmed by half of
// those who remain.
func TestALeaderOnItsWayOutNeedsAMajorityOfTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d")
		c.Create()
		id, leader := c.Leader()
		friend := c.Others(id)[0]
		c.Net.Cut(func(from, to string) bool {
			return (from == id || from == friend) != (to == id || to == friend)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := leader.Remove(ctx, id); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("removal without a majority: %v", err)
		}
		if !leader.Leads() {
			t.Fatal("the lease is over already")
		}
		wantNoLeader(t, leader, 100*time.Millisecond)
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		c.Agree("")
		c.Close()
	})
}

// One voter needs nobody to confirm its reads, with and without a learner, and
// when a learner could not be added.
func TestALoneVoterWithALearner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		c.Create()
		e := c.Node("a")
		c.Start("b")
		steps := []struct {
			name string
			do   func() error
		}{
			{"learner added", func() error { return e.AddLearner(t.Context(), "b") }},
			{"learner out of reach", func() error { c.Net.Isolate("a"); return nil }},
			{"learner removed", func() error { return e.Remove(t.Context(), "b") }},
			{"learner added again", func() error { return e.AddLearner(t.Context(), "b") }},
		}
		for _, step := range steps {
			if err := step.do(); err != nil {
				t.Fatalf("%s: %v", step.name, err)
			}
			if err := e.Confirm(t.Context()); err != nil {
				t.Errorf("%s: %v", step.name, err)
			}
		}
		c.Close()
	})
}

// As soon as a second voter counts, the first one alone confirms nothing, though
// it has a lease left.
func TestAloneEndsWithASecondVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		c.Create()
		e := c.Node("a")
		c.Start("b")
		if err := e.AddLearner(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.Net.Isolate("a")
		// The change itself needs a majority of those before it only.
		if err := enginetest.AddVoter(t.Context(), e, "b"); err != nil {
			t.Fatal(err)
		}
		if !e.Leads() {
			t.Fatal("the lease is over already")
		}
		wantNoLeader(t, e, 100*time.Millisecond)
		c.Net.Heal()
		_, leader := c.Leader()
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))
		c.Agree("1")
		c.Close()
	})
}

// A member was cut off while two others took the place of those that it knows. One of these comes
// back on an empty disk, under its old id, and waits for the group's log. The two of them elect
// nobody.
func TestAnEmptyReplicaElectsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		if id, leader := c.Leader(); id != "a" {
			if err := leader.Transfer(t.Context(), "a"); err != nil {
				t.Fatal(err)
			}
		}
		c.Leader("a")
		c.Net.Isolate("c")
		c.Admit("d")
		if err := c.Node("a").Remove(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.Stop("b")
		c.Start("b")
		c.Net.Cut(func(from, to string) bool { return (from == "b" || from == "c") != (to == "b" || to == "c") })
		time.Sleep(time.Minute)
		if c.Node("c").Leads() || c.Node("b").Leads() {
			t.Error("a majority of former members has elected a leader")
		}
		c.Net.Heal()
		c.Stop("b")
		c.Agree("")
		c.Close()
	})
}

// A voter has missed that d joined the group and b left it. Then the leader fails. d has the only
// complete log, and needs the vote of a node whose configuration does not have it as a voter.
func TestALaggingVoterElectsANodeThatItDoesNotKnow(t *testing.T) {
	for _, knowsLearner := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := enginetest.NewCluster(t, "a", "b", "c")
			defer c.Close()
			c.Create()
			if id, leader := c.Leader(); id != "a" {
				if err := leader.Transfer(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
			}
			_, a := c.Leader("a")
			if c.Start("d"); !knowsLearner {
				c.Net.Isolate("c")
			}
			if err := a.AddLearner(t.Context(), "d"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			c.Net.Isolate("c")
			if err := errors.Join(enginetest.AddVoter(t.Context(), a, "d"), a.Remove(t.Context(), "b")); err != nil {
				t.Fatal(err)
			}
			c.Stop("a")
			c.Stop("b")
			c.Net.Heal()
			c.Leader("d")
			c.Agree("")
		})
	}
}

// A former voter that does not know of its removal campaigns without a pre-vote. The leader keeps
// its term.
func TestAFormerVoterDeposesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Create()
		id, leader := c.Leader()
		former, term := c.Others(id)[0], leader.Term()
		c.Net.Isolate(former)
		if err := leader.Remove(t.Context(), former); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // the leader's last requests to it have failed
		c.Net.Heal()
		c.Stop(former)
		c.Restart(former).Campaign()
		if time.Sleep(time.Minute); leader.Term() != term {
			t.Errorf("the leader's term is %d, want %d", leader.Term(), term)
		}
	})
}

// The leader's last entry reaches only a replica that it leaves without a vote. The voters need
// that replica's vote, and their logs are shorter.
func TestAReplicaWithoutAVoteCampaignsIfOnlyItCanWin(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := enginetest.NewCluster(t, "a", "b", "c", "d")
			defer c.Close()
			c.Create()
			c.Take("a")
			c.Settle()
			c.Net.Cut(func(from, to string) bool { return from == "a" && to != "c" })
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			_ = c.Node("a").Remove(ctx, "c")
			wantVoters(t, c.Node("c"), "a", "b", "d")
			c.Stop("a")
			c.Net.Heal()
			if restart {
				c.Stop("c")
				c.Restart("c")
			}
			id, leader := c.Leader()
			if id == "c" {
				t.Fatal("the removed voter serves")
			}
			wantVoters(t, leader, "a", "b", "d")
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))

			if err := leader.AddLearner(t.Context(), "c"); err != nil { // its Raft still runs
				t.Fatal(err)
			}
			c.Agree("1")
		})
	}
}

// b has a promotion of d that was never committed, and so needs d's vote. d has a later entry that
// no voter has.
func TestALearnerCampaignsIfOnlyItCanWin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t)
		defer c.Close()
		voters := []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}, {ID: "c", Address: "c"}}
		with := func(d raft.ServerSuffrage) []byte {
			return raft.EncodeConfiguration(raft.Configuration{Servers: append(slices.Clone(voters), raft.Server{ID: "d", Address: "d", Suffrage: d})})
		}
		for id, end := range map[string][]*raft.Log{
			"b": {{Index: 2, Term: 2, Type: raft.LogConfiguration, Data: with(raft.Voter)}},
			"c": nil,
			"d": {{Index: 2, Term: 3, Type: raft.LogNoop}},
		} {
			store := raft.NewInmemStore()
			log := append([]*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: with(raft.Nonvoter)}}, end...)
			if err := errors.Join(store.StoreLogs(log), raftnode.SetTerm(store, 3)); err != nil {
				t.Fatal(err)
			}
			c.Open(&enginetest.Voter{ID: id, Options: raftgroup.Options{Logs: store, Stable: store, Snapshots: raft.NewInmemSnapshotStore(), Observer: &enginetest.Watcher{}}})
		}
		id, leader := c.Leader()
		if id == "d" {
			t.Error("the learner serves")
		}
		wantVoters(t, leader, "a", "b", "c")
	})
}

// A removed replica does not learn that its removal is committed.
func TestARemovedReplicaDoesNotCampaignUnasked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d")
		defer c.Close()
		c.Create()
		c.Take("a")
		a := c.Node("a")
		if err := a.Remove(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		term := a.Term()
		if time.Sleep(time.Minute); a.Term() != term || c.Node("c").CurrentTerm() != term {
			t.Errorf("after term %d, the leader is in %d and the removed replica in %d", term, a.Term(), c.Node("c").CurrentTerm())
		}
	})
}
