package raftgroup_test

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

// renew gives a node an empty disk with room for so many entries, and has the leader add it as a learner. It returns when the
// node has something.
func (c *cluster) renew(id string, room uint64) {
	c.t.Helper()
	c.start(id)
	c.stop(id)
	c.nodes[id].options.Logs = shortLog{c.nodes[id].options.Logs, room}
	c.restart(id)
	_, leader := c.leader()
	if err := leader.AddLearner(c.t.Context(), id); err != nil {
		c.t.Fatal(err)
	}
	for c.node(id).View().Last == 0 {
		time.Sleep(time.Millisecond)
	}
	if last := c.node(id).View().Last; last > room {
		c.t.Fatalf("node %s has %d entries, want some of the first %d", id, last, room)
	}
}

// enlarge restarts a node that was renewed, with room for everything.
func (c *cluster) enlarge(id string) {
	c.t.Helper()
	c.stop(id)
	c.nodes[id].options.Logs = c.nodes[id].options.Logs.(shortLog).LogStore
	c.restart(id)
}

// lead has a node lead.
func (c *cluster) lead(id string) {
	c.t.Helper()
	if now, leader := c.leader(); now != id {
		if err := leader.Transfer(c.t.Context(), id); err != nil {
			c.t.Fatal(err)
		}
	}
	c.leader(id)
}

// A member was cut off while others took the place of those that it knows. One of these comes back on an empty disk, under its
// old id, and gets an old part of the group, in which it votes. The two of them elect nobody.
func TestAPartlyFilledReplicaElectsNobody(t *testing.T) {
	for _, row := range []struct {
		part     string
		trailing uint64
	}{{"log", 1024}, {"snapshot", 1}} {
		t.Run(row.part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrailing(t, row.trailing, "a", "b", "c")
				c.create()
				c.lead("a")
				for range 100 {
					propose(t, c.node("a"), *appended("v1/a", "x"))
				}
				if row.trailing == 1 {
					c.compact("a")
				}
				propose(t, c.node("a"), *appended("v1/a", "y"))
				time.Sleep(time.Minute) // until c has it
				c.net.Isolate("c")
				c.admit("d")
				if err := c.node("a").Remove(t.Context(), "b"); err != nil {
					t.Fatal(err)
				}
				c.stop("b")
				propose(t, c.node("a"), *appended("v1/a", "z"))
				c.renew("b", c.node("c").View().Last-1)
				c.net.Isolate("b", "c")
				c.enlarge("b")
				time.Sleep(time.Minute)
				if c.node("c").Leads() || c.node("b").Leads() {
					t.Fatal("a majority of former members has elected a leader")
				}
				c.net.Heal()
				c.stop("b")
				c.agree(strings.Repeat("x", 100) + "yz")
				c.close()
			})
		})
	}
}

// A leader of an earlier build makes a node a voter without asking it, before it has everything, and is gone. The node votes
// for who has what it lacks.
func TestAPartlyFilledVoterElectsOneWithTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "c")
		c.create()
		c.lead("a")
		for range 100 {
			propose(t, c.node("a"), *appended("v1/a", "x"))
		}
		c.renew("b", 70)
		if c.node("b").Ready() == nil {
			t.Error("the node agrees to vote")
		}
		if err := c.node("a").AddVoter(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.stop("a")
		c.enlarge("b")
		c.leader("c")
		c.close()
	})
}

// outgrown returns a group of b and c, which b leads. The first hundred entries are from when a was its only member.
func outgrown(t *testing.T) *cluster {
	c := newTrailing(t, 1, "a")
	c.create()
	for range 100 {
		propose(t, c.node("a"), *appended("v1/a", "x"))
	}
	c.admit("b")
	c.admit("c")
	c.lead("b")
	if err := c.node("b").Remove(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	c.stop("a")
	time.Sleep(time.Minute) // until b has made its last attempt to reach a
	return c
}

// A replica applies an old configuration in which it was the only member, and gets all later ones in snapshots.
func TestALeaderThatWasOnceAloneConfirmsItsLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := outgrown(t)
		b := c.node("b")
		sendSnapshot := func() {
			propose(t, b, *appended("v1/a", "y"))
			propose(t, b, *appended("v1/a", "y"))
			c.compact("b")
			c.net.Heal()
			if err := c.node("a").WaitApplied(t.Context(), b.Applied()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		c.start("a")
		c.stop("a")
		log := &fickleStore{InmemStore: raft.NewInmemStore()}
		c.nodes["a"].options.Logs = failingAfterABatch{log}
		a := c.restart("a")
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
		c.lead("a")
		c.net.Isolate("a")
		wantNoLeader(t, a, 100*time.Millisecond)
		c.close()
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

// An empty replica cannot note where its leader's log ends, and is restarted. The leader must name that end again, or the replica
// would take the first part of the log, in which it is the only voter, for the whole.
func TestANewcomerThatFailedOnceDoesNotElectItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := outgrown(t)
		c.start("a")
		c.stop("a")
		a, fatal := c.nodes["a"], make(chan struct{})
		stable := a.options.Stable
		a.options.Logs, a.options.Stable = shortLog{a.options.Logs, 70}, forgetfulStore{stable}
		exit := sync.OnceFunc(func() { close(fatal) })
		a.options.OnFatal = func(error) {
			exit()
			c.net.Cut(func(_, to string) bool { return to == "a" }) // it takes no further request
		}
		c.restart("a")
		if err := c.node("b").AddLearner(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		<-fatal
		synctest.Wait()
		c.stop("a")
		a.options.Stable, a.options.OnFatal = stable, nil
		c.net.Heal()
		if err := c.restart("a").WaitApplied(t.Context(), 10); err != nil {
			t.Fatal(err)
		}
		c.net.Isolate("a")
		c.enlarge("a")
		time.Sleep(time.Minute)
		if c.node("a").Leads() {
			t.Error("the group has a second leader, which lacks acknowledged entries")
		}
		c.close()
	})
}

// refuseAndStop lets a refuse b's log or snapshot until b pauses long between its attempts, and then stops a.
func (c *cluster) refuseAndStop(part string) {
	if part == "snapshot" {
		c.net.Bulk(func(_, _ string, _ io.Reader) io.Reader { return strings.NewReader("") })
		defer c.net.Bulk(nil)
		c.compact("b")
	}
	time.Sleep(time.Minute)
	c.stop("a")
}

// A newcomer loses its disk before it has stored anything, and is removed. The leader's last attempt to fill it reaches the
// next disk, to which no leader has named the end of its log.
func TestARemovedNewcomerGetsNoPartOfTheGroupOnItsNextDisk(t *testing.T) {
	for _, part := range []string{"log", "snapshot"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := outgrown(t)
				b := c.node("b")
				c.start("a")
				c.stop("a")
				c.nodes["a"].options.Logs = shortLog{c.nodes["a"].options.Logs, 0}
				c.restart("a")
				if err := b.AddLearner(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				c.refuseAndStop(part)
				if err := b.Remove(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				a := c.start("a")
				time.Sleep(time.Minute)
				if a.Ready() == nil {
					t.Errorf("the replica may vote with %d of %d entries; it leads: %t", a.View().Last, b.View().Last, a.Leads())
				}
				c.stop("a")
				c.agree(strings.Repeat("x", 100))
				c.close()
			})
		})
	}
}

// A removed newcomer is added again at once, with a new disk. The leader's last attempt to fill the former member overtakes
// its first request to the new one.
func TestAReturningNewcomerLearnsTheEndOfTheLogBeforeItIsFilled(t *testing.T) {
	for _, part := range []string{"log", "snapshot"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := outgrown(t)
				// Raft's requests to the new member reach at least this index.
				var readded atomic.Uint64
				readded.Store(math.MaxUint64)
				c.stop("b")
				c.nodes["b"].wrap = func(to *rafttest.Transport) raftgroup.Transport {
					return filtered{to, func(to string, r *raft.AppendEntriesRequest) bool {
						return to == "a" && r.LeaderCommitIndex > 0 && r.PrevLogEntry >= readded.Load()
					}}
				}
				b := c.restart("b")
				c.lead("b")
				c.start("a")
				c.stop("a")
				c.nodes["a"].options.Logs = shortLog{c.nodes["a"].options.Logs, 0}
				c.restart("a")
				if err := b.AddLearner(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				c.refuseAndStop(part)
				readded.Store(b.View().Last)
				if err := errors.Join(b.Remove(t.Context(), "a"), b.AddLearner(t.Context(), "a")); err != nil {
					t.Fatal(err)
				}
				a := c.start("a")
				time.Sleep(time.Minute)
				if last := a.View().Last; last == 0 || a.Ready() == nil {
					t.Errorf("with %d of %d entries, the replica's readiness is %v", last, b.View().Last, a.Ready())
				}
				readded.Store(math.MaxUint64)
				time.Sleep(time.Minute)
				if err := a.Ready(); err != nil {
					t.Error(err)
				}
				c.agree(strings.Repeat("x", 100))
				c.close()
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

// Leader b is cut off while it prepares a snapshot for a. The others remove both, and a gets a new disk. With the snapshot, in
// which it votes, it would elect b.
func TestAFormerLeaderFillsNoNewDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrailing(t, 1, "a", "b", "c")
		c.stop("b")
		held := heldSnapshots{c.nodes["b"].options.Snapshots, make(chan struct{})}
		c.nodes["b"].options.Snapshots = held
		b := c.restart("b")
		c.create()
		c.lead("b")
		c.stop("a")
		for range 10 {
			propose(t, b, *appended("v1/a", "x"))
		}
		c.compact("b")
		c.restart("a")
		time.Sleep(time.Minute)
		c.net.Isolate("b")
		_, next := c.leader("c")
		c.admit("d")
		if err := errors.Join(next.Remove(t.Context(), "b"), next.Remove(t.Context(), "a")); err != nil {
			t.Fatal(err)
		}
		propose(t, next, *appended("v1/a", "y"))
		c.stop("a")
		time.Sleep(time.Minute)
		a := c.start("a")
		c.net.Isolate("a", "b")
		close(held.released)
		time.Sleep(time.Minute)
		if a.Ready() == nil {
			t.Errorf("the replica may vote with %d of %d entries", a.View().Last, next.View().Last)
		}
		if a.Leads() || b.Leads() {
			t.Error("the group has a second leader, which lacks acknowledged entries")
		}
		c.close()
		time.Sleep(time.Minute)
	})
}
