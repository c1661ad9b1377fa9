package raftgroup_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A restarted leader builds its first request before it knows the commit index.
func TestAFullFollowerAppliesWhatItHasAfterAllRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		defer c.close()
		c.net.Delay(time.Millisecond)
		c.create()
		_, leader := c.leader()
		appendMany(t, leader, 100)
		time.Sleep(2 * time.Second)
		stored, v := leader.Applied(), c.nodes["c"]
		c.stop("c")
		c.stop("b")
		c.stop("a")
		v.options.Logs = &watchedLog{v.options.Logs, func([]*raft.Log) error { return errors.New("no space") }}
		c.restart("a")
		c.restart("b")
		_, leader = c.leader("a", "b")
		follower := c.restart("c")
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

// Its rejection looks like that of a follower of release 0.4 with a compacted log, so Raft's backoff applies (see follower.try).
func TestAFollowerThatCouldNotTruncateCatchesUpAfterRaftsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		defer c.close()
		c.create()
		id, old := c.leader()
		appendMany(t, old, 100)
		c.net.Isolate(id)
		go func() { _, _ = old.Propose(t.Context(), appended("v1/a", "lost")) }()
		_, leader := c.leader(c.others(id)...)
		appendMany(t, leader, 5)
		c.stop(id)
		c.net.Heal()
		var full atomic.Bool
		full.Store(true)
		v := c.nodes[id]
		v.options.Logs = fullLog{v.options.Logs, &full}
		follower := c.restart(id)
		time.Sleep(23 * time.Second)
		full.Store(false)
		wantApplied(t, follower, leader.Applied(), 11*time.Second)
	})
}
