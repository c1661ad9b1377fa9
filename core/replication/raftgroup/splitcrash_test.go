package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// Nodes lose power while a group splits, one after the other or all together, and logs are
// shortened at any time. Nothing that was acknowledged is lost or there twice.
func TestPowerIsLostDuringSplits(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { losePowerInSplit(t, rand.New(rand.NewPCG(seed, 7))) })
		})
	}
}

func losePowerInSplit(t *testing.T, rng *rand.Rand) {
	h := newHosts(t, "a", "b", "c")
	h.net.Delay(2 * time.Millisecond)
	w := h.write()
	time.Sleep(200 * time.Millisecond)
	for _, id := range h.ids { // some store the new group's state late
		if rng.IntN(3) > 0 {
			h.node(id).fs.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: folder(1), Err: errors.New("no snapshot yet")})
		}
	}
	split := make(chan struct{})
	go func() {
		defer close(split)
		h.split(0, 1)
	}()
	for range 1 + rng.IntN(4) {
		time.Sleep(time.Duration(rng.Int64N(int64(60 * time.Millisecond))))
		h.disturb(rng)
	}
	for _, id := range h.ids {
		h.node(id).fs.ClearRules()
	}
	<-split
	time.Sleep(time.Second)
	h.disturb(rng)
	h.check(w)
	h.close()
}

// disturb has nodes shorten a log, one of them lose power, or all together.
func (h *hosts) disturb(rng *rand.Rand) {
	switch rng.IntN(4) {
	case 0:
		h.compact(uint32(rng.IntN(2)))
	case 1:
		h.compact(0)
		h.crashAll(rng)
	default:
		h.crash(h.ids[rng.IntN(len(h.ids))], rng, time.Duration(rng.Int64N(int64(3*time.Second))))
	}
}

func (h *hosts) compact(group uint32) {
	for _, id := range h.ids {
		if e := h.node(id).group(group); e != nil {
			_ = e.Compact(context.Background())
		}
	}
}

func (h *hosts) crashAll(rng *rand.Rand) {
	after := make(map[string]*faultfs.FS)
	h.net.Cut(func(string, string) bool { return true })
	for _, id := range h.ids {
		after[id] = h.node(id).fs.CrashClone(rng)
	}
	for _, id := range h.ids {
		h.node(id).close()
	}
	h.net.Heal()
	for _, id := range h.ids {
		h.start(id, after[id])
	}
}

// The new group's disks take no snapshot while the old group shortens its logs and all nodes lose
// power. The old group has kept the state, and writes to the new one are on top of it.
func TestTheOldGroupKeepsTheStateOfTheNewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, "a", "b", "c")
		w := h.write()
		time.Sleep(100 * time.Millisecond)
		for _, id := range h.ids {
			h.node(id).fs.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: folder(1), Err: errors.New("no snapshot yet")})
		}
		h.proposeTo(0, stream.Command{Op: stream.OpSplit, Group: 1, Voters: h.ids})
		time.Sleep(time.Second)
		h.compact(0)
		h.crashAll(rand.New(rand.NewPCG(1, 1)))
		time.Sleep(time.Second)
		h.check(w)
		h.close()
	})
}

// A node that was away gets the new group's first state with a snapshot of the old group, which
// cannot forget it before.
func TestANodeMissesTheSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, "a", "b", "c")
		w := h.write()
		time.Sleep(100 * time.Millisecond)
		h.node("c").close()
		after := h.node("c").fs.CrashClone(rand.New(rand.NewPCG(1, 0)))
		done := make(chan struct{})
		go func() {
			defer close(done)
			h.split(0, 1)
		}()
		time.Sleep(5 * time.Second)
		h.compact(0)
		h.compact(1)
		select {
		case <-done:
			t.Error("the old group has forgotten the state that a voter lacks")
		default:
		}
		h.start("c", after)
		<-done
		h.check(w)
		h.close()
	})
}

// A node that has left the new group is told of the split again: its old group's log is replayed.
// It does not begin anew, or two such nodes could elect a leader who lacks all that came later.
func TestAReleasedReplicaDoesNotBeginAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, "a")
		h.propose(stream.Command{Op: stream.OpCreate, Name: "v1/g", Expiry: stream.Forever()})
		h.proposeTo(0, stream.Command{Op: stream.OpSplit, Group: 1, Voters: h.ids})
		h.leader(t.Context(), 1)
		child := h.node("a").group(0).Replica().Child()
		store := raft.NewInmemStore()
		o := enginetest.Defaults(t)
		o.Bootstrap, o.Observer = nil, &grouptest.Recorder{}
		o.Logs, o.Stable, o.Snapshots = store, store, raft.NewInmemSnapshotStore()
		e, err := raftgroup.Open(o)
		if err == nil {
			err = e.Release(raftgroup.End{Term: 9, Index: 99})
		}
		if err != nil {
			t.Fatal(err)
		}
		enginetest.CloseEngine(t, e)
		o.Child = child
		if e, err = raftgroup.Open(o); err != nil {
			t.Fatal(err)
		}
		if len(e.Voters()) > 0 || e.Applied() > 0 {
			t.Errorf("it begins with %v, at index %d", e.Voters(), e.Applied())
		}
		enginetest.CloseEngine(t, e)
		h.close()
	})
}

// TestPowerIsLostBeforeTheFirstEntry cuts a node's power when it has the new group, and has stored
// nothing of it.
func TestPowerIsLostBeforeTheFirstEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, "a", "b", "c")
		h.net.Delay(2 * time.Millisecond)
		w := h.write()
		time.Sleep(100 * time.Millisecond)
		go h.split(0, 1)
		for h.node("c").group(1) == nil {
			time.Sleep(100 * time.Microsecond)
		}
		h.crash("c", rand.New(rand.NewPCG(1, 1)), time.Second)
		time.Sleep(3 * time.Second)
		h.check(w)
		h.close()
	})
}
