package raftgroup_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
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

// The repair fails at an entry from when the node was the only member.
func TestAFormerOnlyMemberWaitsForItsPeersToRepairItsIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.close()
		c.create()
		propose(t, c.node("a"), stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
		propose(t, c.node("a"), stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()})
		damageAt := c.node("a").Applied()
		propose(t, c.node("a"), *appended("v1/a", "1"))
		c.admit("b")
		c.admit("c")
		time.Sleep(time.Second)
		c.stop("a")
		c.leader()

		var answers atomic.Bool
		c.nodes["a"].options.Repair.Peer = func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
			if !answers.Load() {
				return nil, errors.New("busy")
			}
			state := new(bytes.Buffer)
			return io.NopCloser(state), c.node(node).WriteState(ctx, from, state)
		}
		a := restartWithDamage(t, c, "a", damageAt)
		time.Sleep(time.Minute)
		if !a.Heal() || a.Applied() != damageAt {
			t.Fatalf("damaged: %v; applied %d, want %d", a.Heal(), a.Applied(), damageAt)
		}
		answers.Store(true)
		_, leader := c.leader()
		propose(t, leader, *appended("v1/a", "2"))
		c.agree("12")
	})
}

// The repair fails at an entry from when the node had a peer. A learner cannot help, since only a leader could promote it.
func TestTheLastVoterReportsAFailedRepairDuringAReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.close()
		c.create()
		c.admit("b")
		propose(t, c.node("a"), stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
		propose(t, c.node("a"), stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()})
		damageAt := c.node("a").Applied()
		propose(t, c.node("a"), *appended("v1/a", "1"))
		if err := c.node("a").Remove(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.stop("b")
		if err := c.node("a").AddLearner(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		c.stop("a")

		var fatal atomic.Bool
		c.nodes["a"].options.OnFatal = func(err error) { fatal.Store(errors.Is(err, stream.ErrIndex)) }
		a := restartWithDamage(t, c, "a", damageAt)
		time.Sleep(time.Minute)
		_ = a.Save(t.Context()) // retries the repair
		if !fatal.Load() {
			t.Fatalf("the node still waits; damaged: %v; %+v", a.Heal(), a.View())
		}
	})
}

// Raft changes the voters while a repair blocks the state machine.
func TestAFailedRepairWaitsForAVoterThatWasPromotedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.close()
		a, beginRepair := prepareRepair(t, c, raftgroup.Repair{
			Checkpoint: func(context.Context, func([]byte) error) error { return failSlowly() },
			Peer: func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
				state := new(bytes.Buffer)
				return io.NopCloser(state), c.node(node).WriteState(ctx, from, state)
			},
		})
		c.start("b")
		if err := a.AddLearner(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.settle()
		if err := a.Promote(t.Context(), "b", func(context.Context) error { beginRepair(); return nil }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		_, b := c.leader("b")
		propose(t, b, *appended("v1/a", "2"))
		c.agree("12")
	})
}

func TestAFailedRepairIsReportedIfTheOtherVoterWasRemovedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.close()
		a, fatal := beginFailingRepair(t, c)
		if err := a.Remove(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.stop("b")
		time.Sleep(time.Minute)
		_ = a.Save(t.Context()) // a further chance to report
		if !fatal.Load() {
			t.Fatalf("the node still waits; damaged: %v; %+v", a.Heal(), a.View())
		}
	})
}

func TestAFailedRepairIsReportedIfTheOtherVoterIsRemovedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.close()
		a, fatal := beginFailingRepair(t, c)
		time.Sleep(time.Minute)
		if !a.Heal() || fatal.Load() {
			t.Fatalf("the node does not wait for the other voter: %+v", a.View())
		}
		_, b := c.leader("b")
		err := b.Remove(t.Context(), "b")
		time.Sleep(time.Minute)
		if !a.Heal() || !fatal.Load() {
			t.Fatalf("the node still waits; removal: %v; %+v", err, a.View())
		}
	})
}

// beginFailingRepair adds the voter b, and returns while a tries in vain to copy its state. The flag is set if a gives up.
func beginFailingRepair(t *testing.T, c *cluster) (*raftgroup.Engine, *atomic.Bool) {
	var fatal atomic.Bool
	c.nodes["a"].options.OnFatal = func(err error) { fatal.Store(errors.Is(err, stream.ErrIndex)) }
	a, beginRepair := prepareRepair(t, c, raftgroup.Repair{
		Peer: func(context.Context, string, uint64) (io.ReadCloser, error) { return nil, failSlowly() },
	})
	c.admit("b")
	beginRepair()
	return a, &fatal
}

// prepareRepair gives the only member, a, an index and the sources to repair it. begin appends "1", which finds the
// index damaged, and returns during the repair.
func prepareRepair(t *testing.T, c *cluster, sources raftgroup.Repair) (a *raftgroup.Engine, begin func()) {
	c.create()
	propose(t, c.node("a"), stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
	propose(t, c.node("a"), stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()})
	damageAt := c.node("a").Applied()
	c.stop("a")
	c.nodes["a"].options.Repair = sources
	a = restartWithDamage(t, c, "a", damageAt)
	c.leader()
	return a, func() {
		done := make(chan error, 1)
		go func() {
			_, err := a.Propose(t.Context(), appended("v1/a", "1"))
			done <- err
		}()
		select {
		case err := <-done:
			t.Fatalf("the append did not wait for a repair: %v", err)
		case <-time.After(time.Second):
		}
	}
}

func failSlowly() error {
	time.Sleep(10 * time.Second)
	return errors.New("timeout")
}

// restartWithDamage restarts a node, and damages its index once it has applied the given entry.
func restartWithDamage(t *testing.T, c *cluster, id string, at uint64) *raftgroup.Engine {
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	t.Cleanup(tables.Close)
	options, opened := &c.nodes[id].options, make(chan struct{})
	defer close(opened)
	options.Cache = group.NewCache(&stream.Index{Tables: tables, Batch: 10}, 10)
	options.Committed = func() {
		<-opened
		if e := c.node(id); e != nil && e.Applied() == at && !e.Heal() {
			damageIndex(t, e.Replica())
		}
	}
	return c.restart(id)
}

func damageIndex(t *testing.T, r *group.Replica) {
	if err := r.Spill(stream.SpillOptions{Published: math.MaxUint64}); err != nil {
		t.Error(err)
	}
	r.View(func(m *stream.Machine) {
		m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
	})
}
