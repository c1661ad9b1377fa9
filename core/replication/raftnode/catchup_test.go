package raftnode_test

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/stream"
)

// Entries without commands count on no replica, so that all give the same figure
// for the same state: here the log ends with entries of elections and members.
func TestPositionsCountCommandsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b")
		c.Create()
		id, leader := c.Leader()
		if err := leader.Transfer(t.Context(), c.Others(id)[0]); err != nil {
			t.Fatal(err)
		}
		id, leader = c.Leader(c.Others(id)...)
		c.Admit("c")
		c.Compact(id)
		c.Admit("d")
		p, err := leader.ReadIndex(t.Context(), "", 0)
		if err != nil || p.ReadIndex == p.Commit {
			t.Fatalf("position %+v, %v", p, err)
		}
		for _, id := range c.Running() {
			if err := c.Node(id).WaitApplied(t.Context(), p.ReadIndex); err != nil {
				t.Errorf("node %s: %v", id, err)
			}
			if got := c.Node(id).View().Applied; got != p.ReadIndex {
				t.Errorf("node %s has applied %d, want %d", id, got, p.ReadIndex)
			}
		}
		c.Close()
	})
}

// reticent is a leader's transport that tells one node of no commit beyond an index:
// Raft tells when it repeats itself, and with what is sent after the commit.
type reticent struct {
	*rafttest.Transport
	node string
	upTo *atomic.Uint64
}

func (r reticent) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if string(to) == r.node {
		request.LeaderCommitIndex = min(request.LeaderCommitIndex, r.upTo.Load())
	}
	return r.Transport.AppendEntries(id, to, request, response)
}

// A follower that is told the leader's position applies what it has at once, and
// not when the leader repeats itself.
func TestAdvanceTellsWhatIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Net.Delay(10 * time.Millisecond)
		c.Create()
		id, _ := c.Leader()
		other := c.Others(id)[0]
		var told atomic.Uint64
		told.Store(math.MaxUint64)
		c.Stop(id)
		c.Nodes[id].Wrap = func(to *rafttest.Transport) raftgroup.Transport { return reticent{to, other, &told} }
		leader := c.Restart(id)
		c.Take(id)
		c.Agree("")
		before, _ := leader.Position()
		told.Store(before.Commit)
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		time.Sleep(time.Second) // the entry is everywhere
		p, err := leader.ReadIndex(t.Context(), "", 0)
		if err != nil || !leader.Idle(p) {
			t.Fatalf("position %+v, idle %v, %v", p, leader.Idle(p), err)
		}
		e := c.Node(other)
		if applied := e.View().Applied; applied >= p.ReadIndex {
			t.Fatal("the follower knows already")
		}
		began := time.Now()
		e.Advance(id, p)
		waitApplied(t, e, p)
		if took := time.Since(began); took != 0 {
			t.Errorf("took %v", took)
		}
		c.Close()
	})
}

// A command that waits for a slow journal does not hold back the notice of the commit before it.
func TestALeaderThatWaitsForItsJournalIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := enginetest.Defaults(t)
		o.Observer, o.Pace = new(enginetest.Watcher), func() { time.Sleep(time.Second) }
		e, err := raftgroup.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		defer enginetest.CloseEngine(t, e)
		enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
		go func() { _, _ = e.Propose(t.Context(), enginetest.Appended("v1/a", "y")) }()
		synctest.Wait()
		if p, _ := e.Position(); !e.Idle(p) {
			t.Error("the followers get no notice")
		}
	})
}

// What a position says that Raft does not agree with has no effect: of an earlier
// term, or of entries that the follower does not have, or has of another term.
func TestAdvanceIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d", "e")
		c.Create()
		time.Sleep(time.Minute)
		id, old := c.Leader()
		before, _ := old.Position()
		friend := c.Others(id)[0]
		c.Net.Isolate(id, friend)
		go func() { _, _ = old.Propose(t.Context(), enginetest.Appended("v1/a", "lost")) }()
		_, next := c.Leader(c.Others(id)[1:]...)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "1"))
		p, _ := next.Position()
		lost := group.Position{Term: before.Term, Commit: before.Commit + 1, ReadIndex: before.ReadIndex + 1}
		e := c.Node(c.Others(id)[2])
		// The position is from an earlier term.
		e.Advance(id, lost)
		// The position is beyond the follower's log.
		c.Node(friend).Advance("next", p)
		// The follower has another entry at the position.
		c.Node(friend).Advance("next", group.Position{Term: p.Term, Commit: lost.Commit})
		synctest.Wait()
		if got := grouptest.Content(t, c.Node(friend), "v1/a"); got != "" {
			t.Errorf("a follower has %q of what was never committed", got)
		}
		c.Net.Heal()
		time.Sleep(time.Minute)
		c.Agree("1")
		c.Close()
	})
}

func waitApplied(t *testing.T, e *raftgroup.Engine, p group.Position) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := e.WaitApplied(ctx, p.ReadIndex); err != nil {
		t.Error(err)
	}
}
