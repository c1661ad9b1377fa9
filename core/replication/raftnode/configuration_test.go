package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// A membership change that the leader could not store has no effect, also when that node leads
// again and takes a snapshot.
func TestAnUnstoredConfigurationHasNoEffect(t *testing.T) {
	changes := map[string]func(a *raftgroup.Engine, fill func()) error{
		"removal": func(a *raftgroup.Engine, fill func()) error {
			fill()
			return a.Remove(context.Background(), "c")
		},
		"own removal": func(a *raftgroup.Engine, fill func()) error {
			fill()
			return a.Remove(context.Background(), "a")
		},
		"promotion": func(a *raftgroup.Engine, fill func()) error {
			return a.Promote(context.Background(), "d", func(context.Context) error { fill(); return nil })
		},
	}
	for name, change := range changes {
		for _, compacted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,compacted=%t", name, compacted), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := enginetest.NewTrailing(t, 1, "a", "b", "c")
					defer c.Close()
					disk := tighten(c, "a")
					c.Create()
					c.Take("a")
					a := c.Node("a")
					c.Start("d")
					if err := a.AddLearner(t.Context(), "d"); err != nil {
						t.Fatal(err)
					}
					enginetest.Propose(t, a, *enginetest.Appended("v1/a", "1"))
					c.Settle()
					err := change(a, func() {
						if compacted {
							c.Compact("a")
						}
						disk.full.Store(true)
					})
					if !errors.Is(err, errFull) {
						t.Fatalf("the change: %v", err)
					}
					synctest.Wait()
					wantVoters(t, a, "a", "b", "c")
					if leader, _ := a.Leader(); leader != "" {
						t.Errorf("after stepping down, the node follows %s", leader)
					}

					disk.full.Store(false)
					a.Campaign()
					c.Take("a")
					enginetest.Propose(t, a, *enginetest.Appended("v1/a", "2"))
					if _, err := a.MayRelease(t.Context(), "c"); err == nil {
						t.Error("a voter may drop its replica")
					}
					c.Compact("a")
					c.Stop("a")
					wantVoters(t, c.Restart("a"), "a", "b", "c")
					c.Agree("12")
				})
			})
		}
	}
}

// The correction waits in Raft's queue, or finds no room there.
func TestAnUnstoredConfigurationIsNotCommittedBeforeItsCorrection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer c.Close()
		c.Deaf = true
		disk := tighten(c, "a")
		c.Create()
		c.Take("a")
		c.Settle()
		a := c.Node("a")
		disk.full.Store(true)
		if err := a.Remove(t.Context(), "c"); !errors.Is(err, errFull) {
			t.Fatalf("Remove: %v", err)
		}
		disk.full.Store(false)
		last := a.View().Last
		_, leader := c.Leader("b", "c")
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))
		c.Settle()
		if v := a.View(); v.Last != last {
			t.Errorf("the log grew from %d to %d with the voters %v", last, v.Last, v.Voters)
		}
	})
}

// unlistable is a file system whose directories cannot be listed for a while, as when the process
// has too many open files.
type unlistable struct {
	vfs.FS
	failing atomic.Bool
}

func (u *unlistable) List(dir string) ([]string, error) {
	if u.failing.Load() {
		return nil, syscall.EMFILE
	}
	return u.FS.List(dir)
}

// Raft takes an error of DeleteRange to mean that it still has the entries, and their
// configuration.
func TestATruncationDoesNotDependOnListingSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t)
		c.InitialVoters = []string{"a", "b", "c"}
		files := &unlistable{FS: faultfs.New()}
		d := enginetest.OpenDisk(t, files)
		defer d.Close(t)
		defer c.Close()
		o := d.Options(&enginetest.Watcher{})
		o.Bootstrap = c.InitialVoters
		a := c.Open(&enginetest.Voter{ID: "a", Options: o})
		c.Start("b", c.InitialVoters...)
		c.Start("c", c.InitialVoters...)
		c.Create()
		c.Take("a")
		c.Settle()
		c.Net.Isolate("a")
		if err := a.Remove(t.Context(), "c"); err == nil {
			t.Fatal("a leader alone removed a voter")
		}
		_, leader := c.Leader("b", "c")
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "1"))
		files.failing.Store(true)
		c.Net.Heal()
		time.Sleep(time.Minute)
		files.failing.Store(false)
		c.Agree("1")
		wantVoters(t, a, "a", "b", "c")
	})
}

// contradict reports whether two views name different voters for the same committed index.
func contradict(a, b raftgroup.View) bool {
	x, y := a.Agreed, b.Agreed
	return min(x.From, y.From) > 0 && max(x.From, y.From) <= min(x.To, y.To) && !slices.Equal(a.Voters, b.Voters)
}

// No two views contradict each other, whenever they were taken. The new replica gets a snapshot,
// and so does a lagging one.
func TestViewsAgreeDuringAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		defer c.Close()
		c.Create()
		c.Take("a")
		a := c.Node("a")
		var views []raftgroup.View
		look := func() {
			for _, id := range c.Running() {
				views = append(views, c.Node(id).View())
			}
		}
		step := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
			look()
			enginetest.Propose(t, a, *enginetest.Appended("v1/a", "x"))
			c.Settle()
			look()
			c.Compact("a")
		}
		step(nil)
		c.Net.Isolate("b")
		c.Start("d")
		step(a.AddLearner(t.Context(), "d"))
		step(enginetest.AddVoter(t.Context(), a, "d"))
		step(a.Remove(t.Context(), "c"))
		c.Net.Heal()
		c.Stop("c")
		c.Agree("xxxx")
		step(nil)
		for _, id := range c.Running() {
			if v := c.Node(id).View(); v.Agreed.To != a.View().Last {
				t.Errorf("node %s cannot be compared: %+v", id, v)
			}
		}
		for i, v := range views {
			for _, w := range views[:i] {
				if contradict(v, w) {
					t.Fatalf("%+v contradicts %+v", v, w)
				}
			}
		}
	})
}

// An earlier release has left a snapshot with a configuration that no log has. The next membership
// change replaces it.
func TestAMismatchInASnapshotShowsUntilTheNextChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d")
		defer c.Close()
		c.Create()
		c.Take("b")
		c.Settle()
		c.Compact("a")
		c.Stop("a")
		// The store in memory returns its own description.
		newest, _ := c.Nodes["a"].Options.Snapshots.List()
		newest[0].Configuration.Servers = newest[0].Configuration.Servers[:3]
		a, b := c.Restart("a"), c.Node("b")
		c.Settle()
		if !contradict(a.View(), b.View()) {
			t.Errorf("%+v does not contradict %+v", a.View(), b.View())
		}
		if err := b.Remove(t.Context(), "d"); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if contradict(a.View(), b.View()) || a.View().Agreed != b.View().Agreed {
			t.Errorf("after the change: %+v and %+v", a.View(), b.View())
		}
	})
}

// A candidate deletes a conflicting entry, and refuses the configuration that replaces it. Unless
// Raft learns where the log ends now, it looks for the deleted entry in every later request, and
// rejects them all.
func TestACandidateCatchesUpAfterItHasTruncatedItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1000, "a", "b", "c")
		c.Create()
		c.Settle()
		c.Close()
		var candidate *rafttest.Transport
		c.Nodes["c"].Wrap = func(t *rafttest.Transport) raftgroup.Transport {
			candidate = t
			return t
		}
		for _, id := range c.InitialVoters {
			c.Restart(id)
		}
		defer c.Close()
		lead(c, "a")
		c.Settle()
		c.Net.Isolate("c")
		view := c.Node("c").View()
		accepts := func(entry raft.Log) bool {
			entry.Index = view.Last + 1
			return tell(candidate, &raft.AppendEntriesRequest{
				RPCHeader: headerOf("b"), Term: entry.Term, PrevLogEntry: view.Last, PrevLogTerm: view.Term, Entries: []*raft.Log{&entry},
			}).(*raft.AppendEntriesResponse).Success
		}
		if !accepts(raft.Log{Term: view.Term + 1, Type: raft.LogNoop}) {
			t.Fatal("a follower has refused an entry")
		}
		tell(candidate, &raft.TimeoutNowRequest{RPCHeader: headerOf("b")})
		synctest.Wait()
		voters := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "b", Address: "b"}, {ID: "c", Address: "c"}}})
		if accepts(raft.Log{Term: view.Term + 2, Type: raft.LogConfiguration, Data: voters}) {
			t.Fatal("a candidate has accepted a configuration")
		}
		synctest.Wait()
		if last := c.Node("c").View().Last; last != view.Last {
			t.Fatalf("Raft believes that the log ends at %d, want %d", last, view.Last)
		}
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "x"))
		c.Net.Heal()
		time.Sleep(time.Minute)
		c.Agree("x")
	})
}
