package node

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/datadir"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Once the parent has dropped a child's state, the child's folder and snapshot are all that a voter
// has.
func TestAChildIsDurableBeforeItsSplitEnds(t *testing.T) {
	onTrio(t, withOneGroup, func(t *testing.T, c *trio) {
		p, folder := c.peers[0], datadir.GroupPath("data", 1)
		// A group's first snapshot syncs the folder of all groups, so the parent has one already.
		if err := p.groups.Get(0).Engine.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		var synced atomic.Bool
		p.disk.Observe(func(op faultfs.Op, name string) {
			if op == faultfs.OpSyncDir && name == "data/groups" {
				_, err := p.disk.List(folder)
				synced.Store(err == nil)
			}
		})
		p.disk.Inject(faultfs.Rule{Op: faultfs.OpSyncDir, Match: folder, Nth: 1, Err: syscall.EIO})
		c.split(0, false)
		time.Sleep(20 * time.Second)
		if p.groups.Get(1) == nil || p.groups.Get(0).Engine.Replica().Child() != nil {
			t.Error("the split has not ended")
		}
		if !synced.Load() {
			t.Error("the child's folder is not durable")
		}
		for seed := range uint64(20) {
			names, err := p.disk.CrashClone(rand.New(rand.NewPCG(seed, 1))).List(folder)
			if !slices.ContainsFunc(names, raftsnap.IsSnapshot) {
				t.Errorf("a power failure leaves %v, %v", names, err)
				break
			}
		}
	})
}

func TestAStandaloneNodeRefusesToStartWithoutAChild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		n := open(t, o)
		child, err := n.Splitter().Split(t.Context(), 0, false)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		closeNode(t, n)
		closeNode(t, open(t, o))

		folder := datadir.GroupPath(o.Dir, child)
		names, err := disk.List(folder)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if err := disk.Remove(folder + "/" + name); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), folder+" is missing") {
			t.Fatalf("got %v, want an error that names %s", err, folder)
		}
	})
}

// Every voter counts its idle streams before the split's entry, and all get the same totals.
func TestIdleStreamsAreCountedBeforeASplit(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		writeIdle(t, c.peers[0].Node)
		for _, p := range c.peers {
			if err := p.indexer.spill(p.groups.Get(1)); err != nil {
				t.Fatal(err)
			}
		}
		host := splitHost{c.peers[0].host}
		if !host.OthersPreparing(t.Context(), 1) {
			t.Error("voters with an index say that they are prepared for a split of which they know nothing")
		}
		began := time.Now()
		child := c.split(1, false)
		for !host.slots.HasSplit(1, child) {
			if time.Sleep(100 * time.Millisecond); time.Since(began) >= 30*time.Second {
				t.Fatal("the leader waits although the other voters have had time to prepare")
			}
		}
		checkIdle(t, c.peers[0].Node)
		wantEqualReplicas(t, c)
		for _, p := range c.peers {
			if streams := p.Stats().Streams; streams != idleStreams {
				t.Errorf("node %s counts %d streams, want %d", p.id, streams, idleStreams)
			}
		}
	})
}

// A split visits each cached entry while its group waits, on every replica.
func TestTheEntriesThatASplitVisitsDoNotGrowWithTheGroup(t *testing.T) {
	for _, streams := range []int{2 * fewIdleEntries, 4 * fewIdleEntries} {
		largeCache := func(o *Options) { o.CacheStreams = 100 * streams }
		onTrio(t, func(c *trio) { c.tune = largeCache }, func(t *testing.T, c *trio) {
			n := c.peers[0].Node
			for i, created := 0, 0; created < streams; i++ {
				if n.group(numbered(i)).ID == 1 {
					mustCreate(t, n, creation(numbered(i), octets))
					created++
				}
			}
			cached := func(p *peer, id uint32) (entries int) {
				p.groups.Get(id).View(func(m *stream.Machine) { entries, _ = m.Cached() })
				return entries
			}
			if entries := cached(c.peers[0], 1); entries < streams-1 {
				t.Fatalf("only %d of %d streams are cached before the split", entries, streams)
			}
			child := c.split(1, false)
			for began := time.Now(); !n.host.slots.HasSplit(1, child); time.Sleep(100 * time.Millisecond) {
				if time.Since(began) >= 30*time.Second {
					t.Fatal("the leader waits although the other voters have had time to spill")
				}
			}
			for _, p := range c.peers {
				if visited := cached(p, 1) + cached(p, child); visited > 0 {
					t.Errorf("node %s: the split has divided %d entries of %d idle streams", p.id, visited, streams)
				}
			}
			wantEqualReplicas(t, c)
		})
	}
}

// A replay of the split's entry would read the whole index, because a preparation is not stored.
func TestEveryReplicaTakesASnapshotAfterASplit(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		writeIdle(t, c.peers[0].Node)
		_, followers := c.leads(inGroup(c.peers[0].Node, 0, "a"))
		away, restarted := followers[0], followers[1]
		wantSaved := func(p *peer, pending bool) {
			t.Helper()
			g := p.groups.Get(0)
			snapshots, noLog := raftgroup.NewSnapshots(g.Snapshots), p.journal.logs.Log(9)
			saved, err := raftgroup.Replay(0, slot.First(4, 0), nil, noLog, snapshots, &stream.Index{Tables: p.indexer.tables})
			if err != nil {
				t.Fatal(err)
			}
			defer saved.Machine.Release()
			if splits, child := len(saved.Machine.MovedSlots()), saved.Machine.Child(); splits != 1 || (child != nil) != pending {
				t.Errorf("the snapshot of node %s has %d splits, and the child's state: %v", p.id, splits, child != nil)
			}
		}
		c.stop(away) // so that the split cannot end
		c.split(0, false)
		c.awaitSplit(restarted, true)
		wantSaved(restarted, true)

		c.crash(restarted, rand.New(rand.NewPCG(1, 1)))
		c.start(restarted)
		c.start(away)
		for _, p := range c.peers {
			c.awaitSplit(p, false)
			wantSaved(p, false)
		}
		checkIdle(t, restarted.Node)
		wantEqualReplicas(t, c)
	})
}

// awaitSplit returns 2 s after a node has opened the child of group 0, and the split is pending or
// has ended.
func (c *trio) awaitSplit(p *peer, pending bool) {
	c.t.Helper()
	for began := time.Now(); p.groups.Get(4) == nil || (p.groups.Get(0).Engine.Replica().Child() != nil) != pending; {
		if time.Sleep(100 * time.Millisecond); time.Since(began) > 2*time.Minute {
			c.t.Fatalf("the split does not advance on node %s", p.id)
		}
	}
	time.Sleep(2 * time.Second)
}
