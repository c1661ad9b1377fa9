package raftnode_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
)

// lostResponses loses the responses of node c that a function selects.
type lostResponses struct {
	*rafttest.Transport
	loses func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) bool
}

func (l lostResponses) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	err := l.Transport.AppendEntries(id, to, request, response)
	if err == nil && id == "c" && l.loses(request, response) {
		return errors.New("timeout")
	}
	return err
}

// leadLosing makes node a the leader, with lostResponses.
func leadLosing(c *enginetest.Cluster, loses func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) bool) *raftgroup.Engine {
	c.Create()
	c.Stop("a")
	c.Nodes["a"].Wrap = func(t *rafttest.Transport) raftgroup.Transport { return lostResponses{t, loses} }
	leader := c.Restart("a")
	c.Take("a")
	c.Agree("")
	return leader
}

func appendMany(t *testing.T, e *raftgroup.Engine, n int) {
	for range n {
		enginetest.Propose(t, e, *enginetest.Appended("v1/a", "x"))
	}
}

func wantApplied(t *testing.T, e *raftgroup.Engine, index uint64, limit time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if e.WaitApplied(ctx, index) != nil {
		t.Fatalf("applied %d after %v, want %d", e.Applied(), limit, index)
	}
}

// A follower installs a snapshot, stores the next entries, and compacts them while
// its response is lost. It still knows the snapshot's last entry but not the next one.
func TestAFollowerThatCompactedUnacknowledgedEntriesCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		defer c.Close()
		var armed atomic.Bool
		leader := leadLosing(c, func(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) bool {
			if !armed.Load() || !response.Success || len(request.Entries) < 10 {
				return false
			}
			armed.Store(false)
			time.Sleep(time.Second)
			c.Compact("c")
			return true
		})
		c.Stop("c")
		appendMany(t, leader, 5)
		c.Compact("a")
		appendMany(t, leader, 20)
		armed.Store(true)
		follower := c.Restart("c")
		time.Sleep(20 * time.Second)
		appendMany(t, leader, 1)
		wantApplied(t, follower, leader.Applied(), 2*time.Minute)
	})
}

// Each request that makes the follower write times out, although the write succeeds. 300 entries
// need five or six writes.
func TestRequestsThatTimeOutStillAdvanceByWholeBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		var slow atomic.Bool
		leader := leadLosing(c, func(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) bool {
			wrote := slow.Load() && response.Success && request.PrevLogEntry+uint64(len(request.Entries)) > response.LastLog
			if wrote {
				time.Sleep(5 * time.Second)
			}
			return wrote
		})
		c.Stop("c")
		appendMany(t, leader, 300)
		slow.Store(true)
		wantApplied(t, c.Restart("c"), leader.Applied(), time.Minute)
	})
}

// A follower can free its log only after applying it, and a restart makes it forget the commit
// index.
func TestAFollowerThatRestartsOnAFullDiskAppliesWhatItHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		leader := leadLosing(c, func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) bool { return false })
		appendMany(t, leader, 100)
		time.Sleep(2 * time.Second)
		stored, v := leader.Applied(), c.Nodes["c"]
		c.Stop("c")
		appendMany(t, leader, 1)
		v.Options.Logs = &watchedLog{v.Options.Logs, func([]*raft.Log) error { return errors.New("no space") }}
		follower := c.Restart("c")
		wantApplied(t, follower, stored, time.Second)

		c.Stop("c")
		c.Take("b")
		wantApplied(t, c.Restart("c"), stored-1, time.Second) // see sendCommit
	})
}
