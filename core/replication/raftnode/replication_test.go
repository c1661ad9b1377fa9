package raftnode_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// pausingLog stops one reader after it has read an entry, as the scheduler may.
type pausingLog struct {
	raft.LogStore
	after  atomic.Uint64 // index of that entry
	paused chan struct{} // closed when the reader has stopped
	resume chan struct{}
}

func (l *pausingLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogStore.GetLog(index, entry)
	if l.after.CompareAndSwap(index, 0) {
		close(l.paused)
		<-l.resume
	}
	return err
}

func (l *pausingLog) awaitPause(t *testing.T) {
	t.Helper()
	select {
	case <-l.paused:
	case <-time.After(time.Minute):
		t.Fatalf("entry %d was not read", l.after.Load())
	}
}

// leadWithPausingLog restarts a node with a pausingLog and makes it the leader.
func leadWithPausingLog(c *enginetest.Cluster, id string) *pausingLog {
	c.Stop(id)
	v := c.Nodes[id]
	l := &pausingLog{LogStore: v.Options.Logs, paused: make(chan struct{}), resume: make(chan struct{})}
	v.Options.Logs = l
	c.Restart(id)
	c.Take(id)
	return l
}

// The leader compacts its log between reading two entries for a follower. The second entry is the
// last one of the snapshot that the leader started with, of which only index and term are left.
func TestCompactionDuringReplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		c.Take("a")
		c.Agree("")
		c.Stop("c")
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "1"))
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "2"))
		c.Compact("a")
		snapshot, _ := newestOf(c, "a")
		log := leadWithPausingLog(c, "a")

		log.after.Store(snapshot.Index - 1)
		c.Restart("c")
		log.awaitPause(t)
		if err := log.DeleteRange(1, snapshot.Index); err != nil {
			t.Fatal(err)
		}
		close(log.resume)
		time.Sleep(time.Minute)
		c.Agree("12")
		c.Close()
	})
}

// A leader is deposed between reading two entries for a follower, and the new leader overwrites
// both. A request with the old first entry and the new second one would make the follower's log
// look like the new leader's.
func TestLogIsOverwrittenDuringReplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d", "e")
		c.Create()
		log := leadWithPausingLog(c, "a")
		c.Agree("")
		old := c.Node("a")

		// The leader retries a failed request before it reads further entries for that follower.
		c.Stop("b")
		enginetest.Propose(t, old, *enginetest.Appended("v1/a", "1"))
		synctest.Wait()
		first := old.View().Last + 1
		c.Net.Isolate("a", "b")
		go func() { _, _ = old.Propose(t.Context(), enginetest.Appended("v1/a", "lost")) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if err := enginetest.AddVoter(ctx, old, "a"); err == nil { // a second entry
			t.Fatal("a change was committed without a majority")
		}
		if last := old.View().Last; last != first+1 {
			t.Fatalf("the log ends at %d, want %d", last, first+1)
		}
		log.after.Store(first)
		c.Restart("b")
		log.awaitPause(t)
		c.Stop("b")

		next, leader := c.Leader("c", "d", "e")
		c.Net.Isolate("b")
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "kept"))
		if err := old.WaitApplied(t.Context(), leader.Applied()); err != nil {
			t.Fatal(err)
		}
		c.Net.Cut(func(from, to string) bool { return from == "b" && to != "a" || to == "b" && from != "a" })
		c.Restart("b") // still in the old term
		close(log.resume)
		synctest.Wait()

		// Another leader compares logs from its own end, and so finds the last entry that b has in
		// common with it.
		c.Take(map[string]string{"c": "d", "d": "e", "e": "c"}[next])
		c.Net.Heal()
		time.Sleep(time.Minute)
		c.Agree("1kept")
		c.Close()
	})
}

// slowEntries delays the requests that carry entries, and loses TimeoutNow.
type slowEntries struct{ *rafttest.Transport }

func (s slowEntries) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if len(request.Entries) > 0 {
		time.Sleep(50 * time.Millisecond)
	}
	return s.Transport.AppendEntries(id, to, request, response)
}

func (slowEntries) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error {
	return rafttest.ErrLost
}

// leaderAfterFailedTransfer returns a leader with slowEntries whose transfer to b has failed in the
// current term.
func leaderAfterFailedTransfer(t *testing.T) (*enginetest.Cluster, *raftgroup.Engine) {
	c := enginetest.NewCluster(t, "a", "b", "c")
	c.Create()
	c.Stop("a")
	c.Nodes["a"].Wrap = func(to *rafttest.Transport) raftgroup.Transport { return slowEntries{to} }
	leader := c.Restart("a")
	c.Take("a")
	if err := leader.Transfer(t.Context(), "b"); err == nil {
		t.Fatal("a transfer succeeded without TimeoutNow")
	}
	c.Settle()
	return c, leader
}

// The second attempt at a transfer starts a new term. The entry in progress gets its outcome first.
func TestRetriedTransferWaitsForTheEntryInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := leaderAfterFailedTransfer(t)
		term := leader.Term()
		outcome := make(chan error, 1)
		go func() {
			_, err := leader.Propose(t.Context(), enginetest.Appended("v1/a", "1"))
			outcome <- err
		}()
		synctest.Wait()
		if err := leader.Transfer(t.Context(), "b"); err == nil {
			t.Error("the second attempt reported a transfer")
		}
		if err := <-outcome; err != nil {
			t.Errorf("the entry in progress: %v", err)
		}
		time.Sleep(10 * time.Second)
		if leader.CurrentTerm() == term {
			t.Error("no new term began")
		}
		c.Agree("1")
		c.Close()
	})
}

// A second attempt that has waited does not campaign against a leader that was elected in the
// meantime.
func TestRetriedTransferAfterTheTermEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := leaderAfterFailedTransfer(t)
		go func() { _, _ = leader.Propose(t.Context(), enginetest.Appended("v1/a", "1")) }()
		synctest.Wait()
		campaigns := leader.Elections().Begun
		time.AfterFunc(time.Millisecond, c.Node("c").Campaign)
		if err := leader.Transfer(t.Context(), "b"); err == nil {
			t.Error("the second attempt reported a transfer")
		}
		c.Leader("c")
		if got := leader.Elections().Begun; got != campaigns {
			t.Errorf("the former leader campaigned %d times", got-campaigns)
		}
		time.Sleep(time.Second)
		c.Close()
	})
}
