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
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// The repair fails at an entry from when the node was the only member.
func TestAFormerOnlyMemberWaitsForItsPeersToRepairItsIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.Close()
		c.Create()
		enginetest.Propose(t, c.Node("a"), stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
		enginetest.Propose(t, c.Node("a"), stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()})
		damageAt := c.Node("a").Applied()
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "1"))
		c.Admit("b")
		c.Admit("c")
		time.Sleep(time.Second)
		c.Stop("a")
		c.Leader()

		var answers atomic.Bool
		c.Nodes["a"].Options.Repair.Peer = func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
			if !answers.Load() {
				return nil, errors.New("busy")
			}
			state := new(bytes.Buffer)
			return io.NopCloser(state), c.Node(node).WriteState(ctx, from, state)
		}
		a := restartWithDamage(t, c, "a", damageAt)
		time.Sleep(time.Minute)
		if !a.Heal() || a.Applied() != damageAt {
			t.Fatalf("damaged: %v; applied %d, want %d", a.Heal(), a.Applied(), damageAt)
		}
		answers.Store(true)
		_, leader := c.Leader()
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "2"))
		c.Agree("12")
	})
}

// The repair fails at an entry from when the node had a peer. A learner cannot help, since only a
// leader could promote it.
func TestTheLastVoterReportsAFailedRepairDuringAReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.Close()
		c.Create()
		c.Admit("b")
		enginetest.Propose(t, c.Node("a"), stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
		enginetest.Propose(t, c.Node("a"), stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()})
		damageAt := c.Node("a").Applied()
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "1"))
		if err := c.Node("a").Remove(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.Stop("b")
		if err := c.Node("a").AddLearner(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		c.Stop("a")

		var fatal atomic.Bool
		c.Nodes["a"].Options.OnFatal = func(err error) { fatal.Store(errors.Is(err, stream.ErrIndex)) }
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
		c := enginetest.NewCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.Close()
		a, beginRepair := prepareRepair(t, c, raftgroup.Repair{
			Checkpoint: func(context.Context, func([]byte) error) error { return failSlowly() },
			Peer: func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
				state := new(bytes.Buffer)
				return io.NopCloser(state), c.Node(node).WriteState(ctx, from, state)
			},
		})
		c.Start("b")
		if err := a.AddLearner(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if err := a.Promote(t.Context(), "b", func(context.Context) error { beginRepair(); return nil }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		_, b := c.Leader("b")
		enginetest.Propose(t, b, *enginetest.Appended("v1/a", "2"))
		c.Agree("12")
	})
}

func TestAFailedRepairIsReportedIfTheOtherVoterWasRemovedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.Close()
		a, fatal := beginFailingRepair(t, c)
		if err := a.Remove(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		c.Stop("b")
		time.Sleep(time.Minute)
		_ = a.Save(t.Context()) // a further chance to report
		if !fatal.Load() {
			t.Fatalf("the node still waits; damaged: %v; %+v", a.Heal(), a.View())
		}
	})
}

func TestAFailedRepairIsReportedIfTheOtherVoterIsRemovedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.Close()
		a, fatal := beginFailingRepair(t, c)
		time.Sleep(time.Minute)
		if !a.Heal() || fatal.Load() {
			t.Fatalf("the node does not wait for the other voter: %+v", a.View())
		}
		_, b := c.Leader("b")
		err := b.Remove(t.Context(), "b")
		time.Sleep(time.Minute)
		if !a.Heal() || !fatal.Load() {
			t.Fatalf("the node still waits; removal: %v; %+v", err, a.View())
		}
	})
}

// beginFailingRepair adds the voter b, and returns while a tries in vain to copy its state. The
// flag is set if a gives up.
func beginFailingRepair(t *testing.T, c *enginetest.Cluster) (*raftgroup.Engine, *atomic.Bool) {
	var fatal atomic.Bool
	c.Nodes["a"].Options.OnFatal = func(err error) { fatal.Store(errors.Is(err, stream.ErrIndex)) }
	a, beginRepair := prepareRepair(t, c, raftgroup.Repair{
		Peer: func(context.Context, string, uint64) (io.ReadCloser, error) { return nil, failSlowly() },
	})
	c.Admit("b")
	beginRepair()
	return a, &fatal
}

// prepareRepair gives the only member, a, an index and the sources to repair it. begin appends "1",
// which finds the index damaged, and returns during the repair.
func prepareRepair(t *testing.T, c *enginetest.Cluster, sources raftgroup.Repair) (a *raftgroup.Engine, begin func()) {
	c.Create()
	enginetest.Propose(t, c.Node("a"), stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
	enginetest.Propose(t, c.Node("a"), stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()})
	damageAt := c.Node("a").Applied()
	c.Stop("a")
	c.Nodes["a"].Options.Repair = sources
	a = restartWithDamage(t, c, "a", damageAt)
	c.Leader()
	return a, func() {
		done := make(chan error, 1)
		go func() {
			_, err := a.Propose(t.Context(), enginetest.Appended("v1/a", "1"))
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
func restartWithDamage(t *testing.T, c *enginetest.Cluster, id string, at uint64) *raftgroup.Engine {
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	t.Cleanup(tables.Close)
	options, opened := &c.Nodes[id].Options, make(chan struct{})
	defer close(opened)
	options.Cache = group.NewCache(&stream.Index{Tables: tables, Batch: 10}, 10)
	options.Committed = func() {
		<-opened
		if e := c.Node(id); e != nil && e.Applied() == at && !e.Heal() {
			damageIndex(t, e.Replica())
		}
	}
	return c.Restart(id)
}

func damageIndex(t *testing.T, r *group.Replica) {
	if err := r.Spill(stream.SpillOptions{Published: math.MaxUint64}); err != nil {
		t.Error(err)
	}
	r.View(func(m *stream.Machine) {
		m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
	})
}
