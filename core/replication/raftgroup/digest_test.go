package raftgroup_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/stream"
)

// digests asks all running nodes, at the same time, for the state from an index on.
func digests(c *enginetest.Cluster, timeout time.Duration, from uint64) (all []raftgroup.Digest) {
	c.T.Helper()
	waiting, cancel := context.WithTimeout(c.T.Context(), timeout)
	defer cancel()
	got := make(chan raftgroup.Digest)
	ids := c.Running()
	for _, id := range ids {
		go func() {
			d, err := c.Node(id).Digest(c.T.Context(), waiting, from)
			if err != nil {
				c.T.Errorf("node %s: %v", id, err)
			}
			got <- d
		}()
	}
	for range ids {
		all = append(all, <-got)
	}
	return all
}

func same(all []raftgroup.Digest) bool {
	for _, d := range all {
		if d != all[0] {
			return false
		}
	}
	return true
}

// Replicas have equal digests at an index that is reached while writes go on,
// whether they came there by the log or by a snapshot, and whether they lead and
// keep what is flushed in memory or not.
func TestReplicasHaveEqualDigests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		c.Net.Isolate(c.Others(id)[0])
		for range 20 {
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		}
		enginetest.Propose(t, leader, stream.Command{Op: stream.OpFlush, Flush: &stream.Flush{
			Object: leader.Term()<<stream.ObjectTermShift + 1, Size: 7,
			Ranges: []stream.FlushedRange{{Name: "v1/a", ID: 1, To: 7}},
		}})
		c.Compact(id)
		c.Net.Heal()
		p, _ := leader.Position()
		if all := digests(c, time.Minute, p.ReadIndex); all[0].Applied != p.ReadIndex || !same(all) {
			t.Errorf("digests at %d: %+v", p.ReadIndex, all)
		}
		var written sync.WaitGroup
		written.Go(func() {
			for range 100 {
				time.Sleep(time.Millisecond)
				enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "y"))
			}
		})
		all := digests(c, time.Minute, p.ReadIndex+50)
		if all[0].Applied < p.ReadIndex+50 || all[0].Bytes == 0 || !same(all) {
			t.Errorf("digests from %d on: %+v", p.ReadIndex+50, all)
		}
		written.Wait()
		if later := digests(c, time.Minute, p.ReadIndex+100); later[0] == all[0] || !same(later) {
			t.Errorf("digests after more writes: %+v", later)
		}
		c.Close()
	})
}

// A replica that differs in one byte has another digest.
func TestADigestTellsADifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		p, _ := leader.Position()
		if all := digests(c, time.Minute, p.ReadIndex); !same(all) {
			t.Errorf("digests before: %+v", all)
		}
		odd := c.Node(c.Others(id)[0])
		entry := stream.AppendToBatch(stream.BeginBatch(nil), enginetest.Appended("v1/a", "z"))
		if _, err := odd.Replica().ApplyEntry(0, 0, entry, nil); err != nil {
			t.Fatal(err)
		}
		if all := digests(c, time.Minute, p.ReadIndex); same(all) || all[0].Applied != all[1].Applied {
			t.Errorf("digests: %+v", all)
		}
		c.Close()
	})
}

// An index that nobody reaches is waited for until the timeout; who has
// gone is not computed for.
func TestADigestWaitsWithinTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		c.Create()
		_, e := c.Leader()
		begin := time.Now()
		all := digests(c, 3*time.Second, 1000)
		if took := time.Since(begin); took != 3*time.Second || all[0].Applied == 0 {
			t.Errorf("after %v: %+v", took, all)
		}
		gone := errors.New("gone")
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(gone)
		if _, err := e.Digest(ctx, ctx, 0); !errors.Is(err, gone) {
			t.Errorf("got %v", err)
		}
		c.Close()
	})
}
