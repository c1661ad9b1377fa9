package raftnode_test

import (
	"context"
	"errors"
	"io"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// shortLog has no room for entries after an index.
type shortLog struct {
	raft.LogStore
	end uint64
}

func (l shortLog) StoreLogs(entries []*raft.Log) error {
	if entries[len(entries)-1].Index > l.end {
		return errors.New("no room")
	}
	return l.LogStore.StoreLogs(entries)
}

// renew gives a node an empty disk with room for so many entries, and has the leader add it as a
// learner. It returns when the node has something.
func renew(c *enginetest.Cluster, id string, room uint64) {
	c.T.Helper()
	c.Start(id)
	c.Stop(id)
	c.Nodes[id].Options.Logs = shortLog{c.Nodes[id].Options.Logs, room}
	c.Restart(id)
	_, leader := c.Leader()
	if err := leader.AddLearner(c.T.Context(), id); err != nil {
		c.T.Fatal(err)
	}
	for c.Node(id).View().Last == 0 {
		time.Sleep(time.Millisecond)
	}
	if last := c.Node(id).View().Last; last > room {
		c.T.Fatalf("node %s has %d entries, want some of the first %d", id, last, room)
	}
}

// enlarge restarts a node that was renewed, with room for everything.
func enlarge(c *enginetest.Cluster, id string) {
	c.T.Helper()
	c.Stop(id)
	c.Nodes[id].Options.Logs = c.Nodes[id].Options.Logs.(shortLog).LogStore
	c.Restart(id)
}

// lead has a node lead.
func lead(c *enginetest.Cluster, id string) {
	c.T.Helper()
	if now, leader := c.Leader(); now != id {
		if err := leader.Transfer(c.T.Context(), id); err != nil {
			c.T.Fatal(err)
		}
	}
	c.Leader(id)
}

// A member was cut off while others took the place of those that it knows. One of these comes back
// on an empty disk, under its old id, and gets an old part of the group, in which it votes. The two
// of them elect nobody.
func TestAPartlyFilledReplicaElectsNobody(t *testing.T) {
	for _, row := range []struct {
		part     string
		trailing uint64
	}{{"log", 1024}, {"snapshot", 1}} {
		t.Run(row.part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := enginetest.NewTrailing(t, row.trailing, "a", "b", "c")
				c.Create()
				lead(c, "a")
				for range 100 {
					enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "x"))
				}
				if row.trailing == 1 {
					c.Compact("a")
				}
				enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "y"))
				time.Sleep(time.Minute) // until c has it
				c.Net.Isolate("c")
				c.Admit("d")
				if err := c.Node("a").Remove(t.Context(), "b"); err != nil {
					t.Fatal(err)
				}
				c.Stop("b")
				enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "z"))
				renew(c, "b", c.Node("c").View().Last-1)
				c.Net.Isolate("b", "c")
				enlarge(c, "b")
				time.Sleep(time.Minute)
				if c.Node("c").Leads() || c.Node("b").Leads() {
					t.Fatal("a majority of former members has elected a leader")
				}
				c.Net.Heal()
				c.Stop("b")
				c.Agree(strings.Repeat("x", 100) + "yz")
				c.Close()
			})
		})
	}
}

// A leader of an earlier build makes a node a voter without asking it, before it has everything,
// and is gone. The node votes for who has what it lacks.
func TestAPartlyFilledVoterElectsOneWithTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "c")
		c.Create()
		lead(c, "a")
		for range 100 {
			enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "x"))
		}
		renew(c, "b", 70)
		if c.Node("b").Ready() == nil {
			t.Error("the node agrees to vote")
		}
		if err := enginetest.AddVoter(t.Context(), c.Node("a"), "b"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.Stop("a")
		enlarge(c, "b")
		c.Leader("c")
		c.Close()
	})
}

// outgrown returns a group of b and c, which b leads. The first hundred entries are from when a was
// its only member.
func outgrown(t *testing.T) *enginetest.Cluster {
	c := enginetest.NewTrailing(t, 1, "a")
	c.Create()
	for range 100 {
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "x"))
	}
	c.Admit("b")
	c.Admit("c")
	lead(c, "b")
	if err := c.Node("b").Remove(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	c.Stop("a")
	time.Sleep(time.Minute) // until b has made its last attempt to reach a
	return c
}

// A replica applies an old configuration in which it was the only member, and gets all later ones
// in snapshots.
func TestALeaderThatWasOnceAloneConfirmsItsLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := outgrown(t)
		b := c.Node("b")
		sendSnapshot := func() {
			enginetest.Propose(t, b, *enginetest.Appended("v1/a", "y"))
			enginetest.Propose(t, b, *enginetest.Appended("v1/a", "y"))
			c.Compact("b")
			c.Net.Heal()
			if err := c.Node("a").WaitApplied(t.Context(), b.Applied()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		c.Start("a")
		c.Stop("a")
		log := &fickleStore{InmemStore: raft.NewInmemStore()}
		c.Nodes["a"].Options.Logs = failingAfterABatch{log}
		a := c.Restart("a")
		if err := b.AddLearner(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		if err := a.WaitApplied(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
		sendSnapshot()
		if err := b.Promote(t.Context(), "a", func(context.Context) error { return a.Ready() }); err != nil {
			t.Fatal(err)
		}
		sendSnapshot()
		log.set(false)
		time.Sleep(time.Minute)
		lead(c, "a")
		c.Net.Isolate("a")
		wantNoLeader(t, a, 100*time.Millisecond)
		c.Close()
	})
}

// failingAfterABatch begins to fail once it has stored the first entry.
type failingAfterABatch struct{ *fickleStore }

func (l failingAfterABatch) StoreLogs(entries []*raft.Log) error {
	err := l.fickleStore.StoreLogs(entries)
	if entries[0].Index == 1 {
		l.set(true)
	}
	return err
}

// forgetfulStore cannot store a release position.
type forgetfulStore struct{ raft.StableStore }

func (s forgetfulStore) Set(key, value []byte) error {
	if string(key) == "Released" {
		return errDisk
	}
	return s.StableStore.Set(key, value)
}

// An empty replica cannot note where its leader's log ends, and is restarted. The leader must name
// that end again, or the replica would take the first part of the log, in which it is the only
// voter, for the whole.
func TestANewcomerThatFailedOnceDoesNotElectItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := outgrown(t)
		c.Start("a")
		c.Stop("a")
		a, fatal := c.Nodes["a"], make(chan struct{})
		stable := a.Options.Stable
		a.Options.Logs, a.Options.Stable = shortLog{a.Options.Logs, 70}, forgetfulStore{stable}
		exit := sync.OnceFunc(func() { close(fatal) })
		a.Options.OnFatal = func(error) {
			exit()
			c.Net.Cut(func(_, to string) bool { return to == "a" }) // it takes no further request
		}
		c.Restart("a")
		if err := c.Node("b").AddLearner(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		<-fatal
		synctest.Wait()
		c.Stop("a")
		a.Options.Stable, a.Options.OnFatal = stable, nil
		c.Net.Heal()
		if err := c.Restart("a").WaitApplied(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
		c.Net.Isolate("a")
		enlarge(c, "a")
		time.Sleep(time.Minute)
		if c.Node("a").Leads() {
			t.Error("the group has a second leader, which lacks acknowledged entries")
		}
		c.Close()
	})
}

// refuseAndStop lets a refuse b's log or snapshot until b pauses long between its attempts, and
// then stops a.
func refuseAndStop(c *enginetest.Cluster, part string) {
	if part == "snapshot" {
		c.Net.Bulk(func(_, _ string, _ io.Reader) io.Reader { return strings.NewReader("") })
		defer c.Net.Bulk(nil)
		c.Compact("b")
	}
	time.Sleep(time.Minute)
	c.Stop("a")
}

// A newcomer loses its disk before it has stored anything, and is removed. The leader's last
// attempt to fill it reaches the next disk, to which no leader has named the end of its log.
func TestARemovedNewcomerGetsNoPartOfTheGroupOnItsNextDisk(t *testing.T) {
	for _, part := range []string{"log", "snapshot"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := outgrown(t)
				b := c.Node("b")
				c.Start("a")
				c.Stop("a")
				c.Nodes["a"].Options.Logs = shortLog{c.Nodes["a"].Options.Logs, 0}
				c.Restart("a")
				if err := b.AddLearner(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				refuseAndStop(c, part)
				if err := b.Remove(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				a := c.Start("a")
				time.Sleep(time.Minute)
				if a.Ready() == nil {
					t.Errorf("the replica may vote with %d of %d entries; it leads: %t", a.View().Last, b.View().Last, a.Leads())
				}
				c.Stop("a")
				c.Agree(strings.Repeat("x", 100))
				c.Close()
			})
		})
	}
}

// A removed newcomer is added again at once, with a new disk. The leader's last attempt to fill the
// former member overtakes its first request to the new one.
func TestAReturningNewcomerLearnsTheEndOfTheLogBeforeItIsFilled(t *testing.T) {
	for _, part := range []string{"log", "snapshot"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := outgrown(t)
				// Raft's requests to the new member reach at least this index.
				var readded atomic.Uint64
				readded.Store(math.MaxUint64)
				c.Stop("b")
				c.Nodes["b"].Wrap = func(to *rafttest.Transport) raftgroup.Transport {
					return filtered{to, func(to string, r *raft.AppendEntriesRequest) bool {
						return to == "a" && r.LeaderCommitIndex > 0 && r.PrevLogEntry >= readded.Load()
					}}
				}
				b := c.Restart("b")
				lead(c, "b")
				c.Start("a")
				c.Stop("a")
				c.Nodes["a"].Options.Logs = shortLog{c.Nodes["a"].Options.Logs, 0}
				c.Restart("a")
				if err := b.AddLearner(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				refuseAndStop(c, part)
				readded.Store(b.View().Last)
				if err := errors.Join(b.Remove(t.Context(), "a"), b.AddLearner(t.Context(), "a")); err != nil {
					t.Fatal(err)
				}
				a := c.Start("a")
				time.Sleep(time.Minute)
				if last := a.View().Last; last == 0 || a.Ready() == nil {
					t.Errorf("with %d of %d entries, the replica's readiness is %v", last, b.View().Last, a.Ready())
				}
				readded.Store(math.MaxUint64)
				time.Sleep(time.Minute)
				if err := a.Ready(); err != nil {
					t.Error(err)
				}
				c.Agree(strings.Repeat("x", 100))
				c.Close()
			})
		})
	}
}

// heldSnapshots is a store whose snapshots open only when released is closed.
type heldSnapshots struct {
	raft.SnapshotStore
	released chan struct{}
}

func (s heldSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	<-s.released
	return s.SnapshotStore.Open(id)
}

// Leader b is cut off while it prepares a snapshot for a. The others remove both, and a gets a new
// disk. With the snapshot, in which it votes, it would elect b.
func TestAFormerLeaderFillsNoNewDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		c.Stop("b")
		held := heldSnapshots{c.Nodes["b"].Options.Snapshots, make(chan struct{})}
		c.Nodes["b"].Options.Snapshots = held
		b := c.Restart("b")
		c.Create()
		lead(c, "b")
		c.Stop("a")
		for range 10 {
			enginetest.Propose(t, b, *enginetest.Appended("v1/a", "x"))
		}
		c.Compact("b")
		c.Restart("a")
		time.Sleep(time.Minute)
		c.Net.Isolate("b")
		_, next := c.Leader("c")
		c.Admit("d")
		if err := errors.Join(next.Remove(t.Context(), "b"), next.Remove(t.Context(), "a")); err != nil {
			t.Fatal(err)
		}
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "y"))
		c.Stop("a")
		time.Sleep(time.Minute)
		a := c.Start("a")
		c.Net.Isolate("a", "b")
		close(held.released)
		time.Sleep(time.Minute)
		if a.Ready() == nil {
			t.Errorf("the replica may vote with %d of %d entries", a.View().Last, next.View().Last)
		}
		if a.Leads() || b.Leads() {
			t.Error("the group has a second leader, which lacks acknowledged entries")
		}
		c.Close()
		time.Sleep(time.Minute)
	})
}
