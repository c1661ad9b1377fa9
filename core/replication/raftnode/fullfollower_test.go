package raftnode_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup/enginetest"
)

// A restarted leader builds its first request before it knows the commit index.
func TestAFullFollowerAppliesWhatItHasAfterAllRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Net.Delay(time.Millisecond)
		c.Create()
		_, leader := c.Leader()
		appendMany(t, leader, 100)
		time.Sleep(2 * time.Second)
		stored, v := leader.Applied(), c.Nodes["c"]
		c.Stop("c")
		c.Stop("b")
		c.Stop("a")
		v.Options.Logs = &watchedLog{v.Options.Logs, func([]*raft.Log) error { return errors.New("no space") }}
		c.Restart("a")
		c.Restart("b")
		_, leader = c.Leader("a", "b")
		follower := c.Restart("c")
		appendMany(t, leader, 5)
		wantApplied(t, follower, stored-1, 5*time.Minute)
	})
}

// fullLog cannot truncate while full is set.
type fullLog struct {
	raft.LogStore
	full *atomic.Bool
}

func (l fullLog) DeleteRange(from, to uint64) error {
	if l.full.Load() {
		return errors.New("no space")
	}
	return l.LogStore.DeleteRange(from, to)
}

// The rejected entries do not extend its log, so Raft's
// backoff applies (see follower.try).
func TestAFollowerThatCouldNotTruncateCatchesUpAfterRaftsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Create()
		id, old := c.Leader()
		appendMany(t, old, 100)
		c.Net.Isolate(id)
		go func() { _, _ = old.Propose(t.Context(), enginetest.Appended("v1/a", "lost")) }()
		_, leader := c.Leader(c.Others(id)...)
		appendMany(t, leader, 5)
		c.Stop(id)
		c.Net.Heal()
		var full atomic.Bool
		full.Store(true)
		v := c.Nodes[id]
		v.Options.Logs = fullLog{v.Options.Logs, &full}
		follower := c.Restart(id)
		time.Sleep(23 * time.Second)
		full.Store(false)
		wantApplied(t, follower, leader.Applied(), 11*time.Second)
	})
}
