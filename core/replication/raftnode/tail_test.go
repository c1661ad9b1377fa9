package raftnode_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/integration/lib/testtier"
)

// tightLog has no gaps, and no room for a while: for entries, or for anything.
type tightLog struct {
	raft.LogStore
	full, stuck atomic.Bool
	slow        atomic.Int64 // time.Duration until it knows what it has
	refused     atomic.Int64
}

var errFull = errors.New("no space")

// StoreLogs implements raft.LogStore.
func (l *tightLog) StoreLogs(entries []*raft.Log) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if l.full.Load() || last > 0 && entries[0].Index > last+1 {
		l.refused.Add(1)
		return errFull
	}
	return l.LogStore.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore.
func (l *tightLog) DeleteRange(from, to uint64) error {
	if l.stuck.Load() {
		l.refused.Add(1)
		return errFull
	}
	return l.LogStore.DeleteRange(from, to)
}

// LastIndex implements raft.LogStore.
func (l *tightLog) LastIndex() (uint64, error) {
	time.Sleep(time.Duration(l.slow.Load()))
	return l.LogStore.LastIndex()
}

// tighten puts a disk that can be full beneath a node's log.
func tighten(c *enginetest.Cluster, id string) *tightLog {
	c.T.Helper()
	c.Stop(id)
	v := c.Nodes[id]
	l := &tightLog{LogStore: v.Options.Logs}
	v.Options.Logs = l
	c.Restart(id)
	return l
}

// strand makes a leader keep an entry that no one else gets.
func strand(c *enginetest.Cluster, data string) (id string, e *raftgroup.Engine) {
	c.T.Helper()
	id, e = c.Leader()
	c.Net.Isolate(id)
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Second)
	defer cancel()
	if _, err := e.Propose(ctx, enginetest.Appended("v1/a", data)); err == nil {
		c.T.Fatal("a leader alone was acknowledged")
	}
	return id, e
}

// What a follower keeps of an earlier term, because its disk is too full to clear it, is
// not committed by what the leader repeats of the entries before.
func TestAFullDiskCommitsNothing(t *testing.T) {
	testtier.Slow(t)
	for _, stuck := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := enginetest.NewCluster(t, "a", "b", "c")
			c.Create()
			for range 100 {
				_, leader := c.Leader()
				enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
			}
			id, _ := c.Leader()
			disk := tighten(c, id)
			c.Take(id)
			_, e := strand(c, "lost")
			_, next := c.Leader(c.Others(id)...)
			for range 10 {
				enginetest.Propose(t, next, *enginetest.Appended("v1/a", "y"))
			}
			disk.full.Store(true)
			disk.stuck.Store(stuck)
			c.Net.Heal()
			time.Sleep(time.Hour)
			if disk.refused.Load() == 0 {
				t.Error("the disk was not asked")
			}
			if got, want := grouptest.Content(t, e, "v1/a"), strings.Repeat("x", 100); got != want {
				t.Errorf("applied %q", strings.TrimPrefix(got, want))
			}
			disk.full.Store(false)
			disk.stuck.Store(false)
			time.Sleep(time.Minute)
			c.Agree(strings.Repeat("x", 100) + strings.Repeat("y", 10))
			c.Close()
		})
	}
}

// dig brings about a hole: a leader of a later term has a follower clear the end of its
// log, which the follower cannot replace, and ends before anybody else has stored
// anything. Two are left, and their disks have room again: one whose log has the hole,
// and one that has as much as anybody.
func dig(c *enginetest.Cluster) (holed, whole string, disks map[string]*tightLog) {
	c.T.Helper()
	disks = map[string]*tightLog{}
	for _, id := range c.InitialVoters {
		disks[id] = tighten(c, id)
	}
	holed, _ = strand(c, "lost")
	next, whole := c.Others(holed)[0], c.Others(holed)[1]
	disks[holed].full.Store(true)
	disks[whole].full.Store(true)
	for c.Node(next).Elections().Won == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	c.Net.Heal()
	for disks[holed].refused.Load() == 0 {
		time.Sleep(time.Millisecond)
	}
	c.Net.Isolate(next)
	c.Stop(next)
	c.Net.Heal()
	disks[holed].full.Store(false)
	disks[whole].full.Store(false)
	return holed, whole, disks
}

// A follower that could not replace what it cleared does not hold on to it: it votes for
// those who have all the rest, and campaigns with no more than it has.
func TestAHoleHindersNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		_, leader := c.Leader()
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		holed, whole, _ := dig(c)
		_, next := c.Leader(holed, whole)
		enginetest.Propose(t, next, *enginetest.Appended("v1/a", "y"))
		for _, id := range c.InitialVoters {
			if c.Node(id) == nil {
				c.Restart(id)
			}
		}
		time.Sleep(time.Minute)
		c.Agree("xy")
		c.Close()
	})
}

// A leader that was elected with a hole sends nothing that was never an entry. Here it is: what
// Raft has to hear of its log does not get through, and it takes a while to find that it
// cannot store what it has to begin with.
func TestALeaderWithAHoleMakesNothingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t)
		c.InitialVoters, c.Deaf = []string{"a", "b", "c"}, true
		c.StartAll()
		c.Create()
		_, leader := c.Leader()
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		holed, whole, disks := dig(c)
		disks[holed].slow.Store(int64(500 * time.Millisecond))
		for before := c.Node(holed).Elections().Won; c.Node(holed).Elections().Won == before; {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Second)
		disks[holed].slow.Store(0)
		last, _ := disks[whole].LastIndex()
		for i := uint64(1); i <= last; i++ {
			var entry raft.Log
			if err := disks[whole].GetLog(i, &entry); err != nil || entry.Term == 0 {
				t.Errorf("entry %d of node %s: %+v, %v", i, whole, entry, err)
			}
		}
		c.Close()
	})
}

// A snapshot takes the place of a log that is as long, and ends with entries that nobody
// else has. Raft would go on to believe in those.
func TestALogThatIsAsLongIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 0, "a", "b", "c")
		c.Create()
		id, e := c.Leader()
		c.Net.Isolate(id)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		go func() { _, _ = e.Propose(ctx, enginetest.Appended("v1/a", "lost")) }()
		synctest.Wait()
		if err := e.AddLearner(ctx, "d"); err == nil {
			t.Error("a learner was added by nobody")
		}
		next, _ := c.Leader(c.Others(id)...)
		c.Compact(next)
		if meta, _ := newestOf(c, next); meta.Index > e.View().Last {
			t.Errorf("the snapshot of %d is longer than the log of %d", meta.Index, e.View().Last)
		}
		c.Net.Heal()
		time.Sleep(time.Minute)
		_, leader := c.Leader()
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "y"))
		c.Agree("y")
		c.Close()
	})
}

// A candidate refuses the stored configuration until its campaign ends. A loop without a pause
// would stop the test's clock.
func TestARefusedCorrectionIsRetriedAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		disk := tighten(c, "a")
		c.Create()
		c.Stop("a")
		log := &hangingLog{LogStore: c.Nodes["a"].Options.Logs, healed: make(chan struct{})}
		c.Nodes["a"].Options.Logs = log
		var transport *rafttest.Transport
		c.Nodes["a"].Wrap = func(t *rafttest.Transport) raftgroup.Transport { transport = t; return t }
		a := c.Restart("a")
		c.Take("a")
		c.Agree("")

		disk.full.Store(true)
		log.hung.Store(true)
		go func() { _ = a.Remove(t.Context(), "c") }()
		synctest.Wait()
		request := &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax}
		transport.Inject(raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
		close(log.healed)
		time.Sleep(10 * time.Second)
		disk.full.Store(false)
		wantVoters(t, a, "a", "b", "c")
	})
}
