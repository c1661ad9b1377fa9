package raftnode_test

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
)

// largeGroup returns a group that a leads, and whose index there seems large. Its stream v1/a is
// empty.
func largeGroup(t *testing.T, memory *raftgroup.Memory, repair raftgroup.Repair) *enginetest.Cluster {
	return enginetest.GroupWithIndex(t, 1<<30, memory, repair)
}

func appendOnA(c *enginetest.Cluster, n int) {
	for range n {
		enginetest.Propose(c.T, c.Node("a"), *enginetest.Appended("v1/a", "x"))
	}
}

// slowTransfers makes each snapshot take a minute, and counts those that have begun.
func slowTransfers(c *enginetest.Cluster, begun *atomic.Int32) {
	c.Net.Bulk(func(_, _ string, content io.Reader) io.Reader {
		begun.Add(1)
		time.Sleep(time.Minute)
		return content
	})
}

func sharedMemory() *raftgroup.Memory {
	return raftgroup.NewMemory(raftgroup.MemoryOptions{
		Reads: 512 << 20, Scarce: func() bool { return false }, Fits: func(int64) error { return nil },
	})
}

// The second group replaces its snapshot while it waits, and must not spend its turn on the old
// one.
func TestLargeSnapshotsGoToANodeOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := sharedMemory()
		var begun [2]atomic.Int32
		var groups [2]*enginetest.Cluster
		for i := range groups {
			c := largeGroup(t, memory, raftgroup.Repair{})
			defer c.Close()
			groups[i] = c
			slowTransfers(c, &begun[i])
			c.Net.Isolate("b")
			appendOnA(c, 10)
			c.Compact("a")
		}
		for _, c := range groups {
			c.Net.Heal()
			time.Sleep(20 * time.Second)
		}
		if first, second := begun[0].Load(), begun[1].Load(); first != 1 || second != 0 {
			t.Fatalf("%d and %d transfers have begun", first, second)
		}
		appendOnA(groups[1], 10)
		groups[1].Compact("a")
		time.Sleep(5 * time.Minute)
		for i, c := range groups {
			c.Agree(strings.Repeat("x", 10*(i+1)))
			if n := begun[i].Load(); n != 1 {
				t.Errorf("group %d was sent %d times", i, n)
			}
		}
	})
}

// The first group's log is gone whenever its snapshot arrives, so it always needs another. The
// second replaces its snapshot during each of those transfers, and must get a turn all the same.
func TestAGroupThatReplacesItsSnapshotKeepsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := sharedMemory()
		var begun [2]atomic.Int32
		var groups [2]*enginetest.Cluster
		for i := range groups {
			c := largeGroup(t, memory, raftgroup.Repair{})
			defer c.Close()
			groups[i] = c
			slowTransfers(c, &begun[i])
			c.Net.Isolate("b")
			appendOnA(c, 10)
			c.Compact("a")
		}
		for _, c := range groups {
			c.Net.Heal()
			time.Sleep(20 * time.Second)
		}
		for range 10 {
			for _, c := range groups {
				appendOnA(c, 10)
				c.Compact("a")
			}
			time.Sleep(25 * time.Second)
		}
		if first, second := begun[0].Load(), begun[1].Load(); second < 2 {
			t.Errorf("%d and %d transfers have begun", first, second)
		}
		time.Sleep(5 * time.Minute)
		for _, c := range groups {
			c.Agree(strings.Repeat("x", 110))
		}
	})
}

func TestALeaderKnowsWhenAFollowerNeedsItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := largeGroup(t, nil, raftgroup.Repair{})
		defer c.Close()
		slowTransfers(c, new(atomic.Int32))
		want := func(needs bool, when string) {
			t.Helper()
			appendOnA(c, 10)
			if c.Settle(); c.Node("a").FollowerNeedsLog() != needs || c.Node("c").FollowerNeedsLog() {
				t.Errorf("%s: want %t on the leader, and false elsewhere", when, needs)
			}
		}
		want(false, "all follow")
		c.Net.Isolate("b")
		want(true, "b is away")
		c.Compact("a")
		want(false, "b needs a snapshot anyway")
		c.Net.Heal()
		time.Sleep(20 * time.Second)
		want(true, "b receives the snapshot")
		time.Sleep(2 * time.Minute)
		want(false, "b has caught up")
	})
}
