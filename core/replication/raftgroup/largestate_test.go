package raftgroup_test

import (
	"bytes"
	"context"
	"io"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// inflated are tables that claim to have more bytes than they do.
type inflated struct {
	stream.Tables
	by int64
}

type inflatedTable struct {
	stream.Table
	by int64
}

func (s inflated) Write(rows int, fill func(func(key, value []byte) error) error) (stream.Table, error) {
	t, err := s.Tables.Write(rows, fill)
	return inflatedTable{t, s.by}, err
}

func (s inflated) Open(id uint64, size int64) stream.Table {
	return inflatedTable{s.Tables.Open(id, size-s.by), s.by}
}

func (t inflatedTable) Size() int64 { return t.Table.Size() + t.by }

// largeGroup returns a group that a leads, and whose index there seems large. Its stream v1/a is empty.
func largeGroup(t *testing.T, memory *raftgroup.Memory, repair raftgroup.Repair) *cluster {
	return groupWithIndex(t, 1<<30, memory, repair)
}

func groupWithIndex(t *testing.T, size int64, memory *raftgroup.Memory, repair raftgroup.Repair) *cluster {
	c := newTrailing(t, 4, "a", "b", "c")
	c.create()
	c.stop("a")
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	t.Cleanup(tables.Close)
	o := &c.nodes["a"].options
	o.Cache, o.Memory, o.Repair = group.NewCache(&stream.Index{Tables: inflated{tables, size}, Batch: 10}, 10), memory, repair
	a := c.restart("a")
	c.leader()
	c.settle()
	c.take("a")
	propose(t, a, stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
	if err := a.Replica().Spill(stream.SpillOptions{Published: math.MaxUint64}); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *cluster) appendOnA(n int) {
	for range n {
		propose(c.t, c.node("a"), *appended("v1/a", "x"))
	}
}

// slowTransfers makes each snapshot take a minute, and counts those that have begun.
func (c *cluster) slowTransfers(begun *atomic.Int32) {
	c.net.Bulk(func(_, _ string, content io.Reader) io.Reader {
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

// The second group replaces its snapshot while it waits, and must not spend its turn on the old one.
func TestLargeSnapshotsGoToANodeOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := sharedMemory()
		var begun [2]atomic.Int32
		var groups [2]*cluster
		for i := range groups {
			c := largeGroup(t, memory, raftgroup.Repair{})
			defer c.close()
			groups[i] = c
			c.slowTransfers(&begun[i])
			c.net.Isolate("b")
			c.appendOnA(10)
			c.compact("a")
		}
		for _, c := range groups {
			c.net.Heal()
			time.Sleep(20 * time.Second)
		}
		if first, second := begun[0].Load(), begun[1].Load(); first != 1 || second != 0 {
			t.Fatalf("%d and %d transfers have begun", first, second)
		}
		groups[1].appendOnA(10)
		groups[1].compact("a")
		time.Sleep(5 * time.Minute)
		for i, c := range groups {
			c.agree(strings.Repeat("x", 10*(i+1)))
			if n := begun[i].Load(); n != 1 {
				t.Errorf("group %d was sent %d times", i, n)
			}
		}
	})
}

// The first group's log is gone whenever its snapshot arrives, so it always needs another. The second replaces its snapshot during
// each of those transfers, and must get a turn all the same.
func TestAGroupThatReplacesItsSnapshotKeepsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := sharedMemory()
		var begun [2]atomic.Int32
		var groups [2]*cluster
		for i := range groups {
			c := largeGroup(t, memory, raftgroup.Repair{})
			defer c.close()
			groups[i] = c
			c.slowTransfers(&begun[i])
			c.net.Isolate("b")
			c.appendOnA(10)
			c.compact("a")
		}
		for _, c := range groups {
			c.net.Heal()
			time.Sleep(20 * time.Second)
		}
		for range 10 {
			for _, c := range groups {
				c.appendOnA(10)
				c.compact("a")
			}
			time.Sleep(25 * time.Second)
		}
		if first, second := begun[0].Load(), begun[1].Load(); second < 2 {
			t.Errorf("%d and %d transfers have begun", first, second)
		}
		time.Sleep(5 * time.Minute)
		for _, c := range groups {
			c.agree(strings.Repeat("x", 110))
		}
	})
}

func TestALeaderKnowsWhenAFollowerNeedsItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := largeGroup(t, nil, raftgroup.Repair{})
		defer c.close()
		c.slowTransfers(new(atomic.Int32))
		want := func(needs bool, when string) {
			t.Helper()
			c.appendOnA(10)
			if c.settle(); c.node("a").FollowerNeedsLog() != needs || c.node("c").FollowerNeedsLog() {
				t.Errorf("%s: want %t on the leader, and false elsewhere", when, needs)
			}
		}
		want(false, "all follow")
		c.net.Isolate("b")
		want(true, "b is away")
		c.compact("a")
		want(false, "b needs a snapshot anyway")
		c.net.Heal()
		time.Sleep(20 * time.Second)
		want(true, "b receives the snapshot")
		time.Sleep(2 * time.Minute)
		want(false, "b has caught up")
	})
}

// slowlyRepaired returns a group in which a needs two minutes for the copy of a peer's state.
func slowlyRepaired(t *testing.T, indexBytes int64, repaired *atomic.Bool) (c *cluster) {
	return groupWithIndex(t, indexBytes, nil, raftgroup.Repair{
		Peer: func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
			time.Sleep(2 * time.Minute)
			var state bytes.Buffer
			return io.NopCloser(&state), c.node(node).WriteState(ctx, from, &state)
		},
		Done: func() { repaired.Store(true) },
	})
}

// The repair of a small index is long if it waits for those of other groups.
//
// While a group is quiet, a replica that is being repaired seems to have caught up, and the reconciler gives it the leadership back.
func TestAnotherVoterLeadsDuringALongRepair(t *testing.T) {
	for name, test := range map[string]struct {
		indexBytes int64
		givenBack  bool
	}{"large": {1 << 30, false}, "small": {1 << 20, false}, "given back": {1 << 30, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var repaired atomic.Bool
				c := slowlyRepaired(t, test.indexBytes, &repaired)
				defer c.close()
				damageIndex(t, c.node("a").Replica())
				go func() { _, _ = c.node("a").Propose(t.Context(), appended("v1/a", "1")) }()
				time.Sleep(20 * time.Second)
				if _, leader := c.leader("b", "c"); test.givenBack {
					if err := leader.Transfer(t.Context(), "a"); err != nil {
						t.Fatal(err)
					}
					time.Sleep(20 * time.Second)
				}
				_, leader := c.leader("b", "c")
				if propose(t, leader, *appended("v1/a", "2")); repaired.Load() {
					t.Error("the append has waited for the repair")
				}
				time.Sleep(3 * time.Minute)
				c.agree("12")
			})
		})
	}
}
