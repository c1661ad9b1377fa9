package node

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/datadir"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// wantShortJournal checks that a node's journal stays within a small multiple of its limit, and has
// room.
func wantShortJournal(t *testing.T, n *Node) {
	t.Helper()
	if held, live := n.journal.logs.Held(); held > 5*n.options.JournalBytes || n.journal.logs.Short() {
		t.Fatalf("the journal has %d KiB, %d KiB are live; full: %t", held>>10, live>>10, n.journal.logs.Short())
	}
}

// awaitRepair damages the index of a stream's group on a follower, which then takes no snapshots.
func awaitRepair(t *testing.T, c *trio, damaged, leader *peer, name stream.Name) {
	c.move(name, leader)
	damaged.group(name).View(func(m *stream.Machine) {
		m.EachTable(func(table stream.Table, _ int) { _ = table.Fail(errors.New("damage")) })
	})
	mustAppend(t, leader.Node, addition(name, octets, []byte("!")))
	settled()
	if damaged.group(name).Engine.Compact(t.Context()) == nil {
		t.Fatal("the damaged replica has taken a snapshot")
	}
}

func TestAFollowerWithoutSnapshotsPinsNoSegments(t *testing.T) {
	testtier.Slow(t)
	var refuse atomic.Bool
	refuse.Store(true)
	onTrio(t, withRefusablePipes(&refuse), func(t *testing.T, c *trio) {
		damaged, leader, name := c.peers[0], c.peers[1], numbered(0)
		writeIdle(t, leader.Node)
		busy := inGroup(leader.Node, (leader.group(name).ID+2)%4, "busy") // in the same shard
		mustCreate(t, leader.Node, creation(busy, octets))
		awaitRepair(t, c, damaged, leader, name)
		for i := range 300 {
			mustAppend(t, leader.Node, addition(busy, octets, filler(i, 8000)))
			time.Sleep(100 * time.Millisecond)
		}
		wantShortJournal(t, damaged.Node)
		refuse.Store(false)
		time.Sleep(2 * time.Minute)
	})
}

// The follower stops storing entries. It catches up in the end, whether the leader still has them
// or not.
func TestTheLogOfAFollowerWithoutSnapshotsIsBounded(t *testing.T) {
	testtier.Slow(t)
	for _, appends := range []int{45, 300} {
		var refuse atomic.Bool
		refuse.Store(true)
		onTrio(t, withRefusablePipes(&refuse), func(t *testing.T, c *trio) {
			damaged, leader, name := c.peers[0], c.peers[1], numbered(0)
			writeIdle(t, leader.Node)
			awaitRepair(t, c, damaged, leader, name)
			// The node cannot store the leader's snapshot either.
			damaged.disk.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: "data/groups", Err: syscall.EACCES})
			for i := range appends {
				mustAppend(t, leader.Node, addition(name, octets, filler(i, 8000)))
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(time.Minute)
			wantShortJournal(t, damaged.Node)
			damaged.disk.ClearRules()
			refuse.Store(false)
			time.Sleep(5 * time.Minute)
			if got, want := damaged.group(name).Raft.Applied(), leader.group(name).Raft.Applied(); got != want {
				t.Errorf("after %d appends the follower is at %d of %d", appends, got, want)
			}
		})
	}
}

func TestALeaderWithoutSnapshotsRefusesWritesToItsGroupOnly(t *testing.T) {
	for name, free := range map[string]int64{"large disk": -1, "small disk": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New()
				disk.SetFree(free)
				o := small(t, disk, RaftWAL)
				o.Shards, o.SegmentBytes, o.Objects = 1, 32<<10, objectsOn(faultfs.New(), RaftWAL)
				n := open(t, o)
				defer closeNode(t, n)
				sick, victim, healthy := inGroup(n, 0, "sick"), inGroup(n, 0, "victim"), inGroup(n, 2, "healthy")
				for _, name := range []stream.Name{sick, victim, healthy} {
					mustCreate(t, n, creation(name, octets))
				}
				disk.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: datadir.GroupPath(o.Dir, 0), Err: syscall.EACCES})
				var err error
				for i := range 300 {
					_, err = n.Append(t.Context(), addition(sick, octets, filler(i, 6000)))
					mustAppend(t, n, addition(healthy, octets, filler(i, 6000)))
					time.Sleep(200 * time.Millisecond)
				}
				if !errors.Is(err, store.ErrUnavailable) {
					t.Errorf("the last append to the group without snapshots: %v", err)
				}
				wantShortJournal(t, n)
				mustDelete(t, n, victim)
				disk.ClearRules()
				time.Sleep(10 * time.Second)
				mustAppend(t, n, addition(sick, octets, []byte("again")))
			})
		})
	}
}

func TestANodeStartsOnAFullDisk(t *testing.T) {
	for name, stop := range map[string]func(*testing.T, *Node, *faultfs.FS) *faultfs.FS{
		"with the zeros of its segments": func(t *testing.T, n *Node, disk *faultfs.FS) *faultfs.FS {
			defer closeNode(t, n)
			return disk.KillClone()
		},
		"with an unfinished snapshot": func(t *testing.T, n *Node, disk *faultfs.FS) *faultfs.FS {
			closeNode(t, n)
			disk.SetFree(-1)
			if err := vfs.ReplaceFile(disk, path.Join(datadir.GroupPath("data", 1), "7.tmp"), make([]byte, 100<<10)); err != nil {
				t.Fatal(err)
			}
			return disk
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New()
				on := func(disk *faultfs.FS) Options {
					o := small(t, disk, RaftWAL)
					o.Shards, o.SegmentBytes, o.JournalBytes = 1, 256<<10, 1<<20
					return o
				}
				n, want := open(t, on(disk)), ""
				mustCreate(t, n, creation("v1/a", octets))
				settled()
				for i := 0; ; i++ {
					disk.SetFree(0)
					if _, err := n.Append(t.Context(), addition("v1/a", octets, filler(i, 3000))); err != nil {
						break
					}
					want += string(filler(i, 3000))
				}
				disk = stop(t, n, disk)
				disk.SetFree(0)
				n = open(t, on(disk))
				defer closeNode(t, n)
				wantContent(t, n, "v1/a", want)
				mustDelete(t, n, "v1/a")
			})
		})
	}
}

// withOneShortJournal lets the other members keep their whole logs, so that they send no snapshot
// to the first.
func withOneShortJournal(refuse *atomic.Bool) func(*trio) {
	return func(c *trio) {
		withRefusablePipes(refuse)(c)
		pipes := c.tune
		c.tune = func(o *Options) {
			if pipes(o); o.FS != c.peers[0].disk {
				o.JournalBytes = 64 << 20
			}
		}
	}
}

func TestAFollowerThatRefusesEntriesRepairsItsIndexAndCatchesUp(t *testing.T) {
	var refuse atomic.Bool
	refuse.Store(true)
	onTrio(t, withOneShortJournal(&refuse), func(t *testing.T, c *trio) {
		damaged, leader, name := c.peers[0], c.peers[1], numbered(0)
		writeIdle(t, leader.Node)
		awaitRepair(t, c, damaged, leader, name)
		for i := range 250 {
			mustAppend(t, leader.Node, addition(name, octets, filler(i, 8000)))
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(3 * time.Minute)
		wantShortJournal(t, damaged.Node)
		refuse.Store(false)
		time.Sleep(2 * time.Minute)
		c.stop(c.peers[2])
		mustAppend(t, leader.Node, addition(name, octets, []byte("needs the follower")))
		if err := damaged.group(name).Engine.Compact(t.Context()); err != nil {
			t.Errorf("snapshot: %v", err)
		}
		c.start(c.peers[2])
		c.ready()
	})
}

// failSnapshots has the snapshots of a stream's group fail on some members, and appends to the
// stream until its leader refuses that, at most 1 MB.
func failSnapshots(t *testing.T, leader *peer, name stream.Name, cause error, sick ...*peer) (err error) {
	for _, p := range sick {
		p.disk.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: datadir.GroupPath("data", p.group(name).ID), Err: cause})
	}
	for i := 0; i < 250 && err == nil; i++ {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err = leader.Append(ctx, addition(name, octets, filler(i, 4000)))
		cancel()
		time.Sleep(200 * time.Millisecond)
	}
	return err
}

func TestAGroupWithoutAnySnapshotsStillDeletesAndElects(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		leader := c.peers[0]
		var names []stream.Name
		for _, prefix := range []string{"a", "b", "c", "d"} {
			names = append(names, inGroup(leader.Node, 1, prefix))
			mustCreate(t, leader.Node, creation(names[len(names)-1], octets))
		}
		c.move(names[0], leader)
		if err := failSnapshots(t, leader, names[0], syscall.EACCES, c.peers...); err == nil {
			t.Fatal("no append was refused")
		}
		for i, p := range c.peers {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if err := p.Delete(ctx, names[i+1]); err != nil {
				t.Fatalf("deletion %d: %v", i, err)
			}
			c.move(names[0], c.peers[(i+1)%3])
		}
	})
}

// Only the journal decides what a full disk still takes.
func TestASnapshotWithoutSpaceLimitsNoLog(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		name := numbered(0)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		leader, followers := c.leads(name)
		if err := failSnapshots(t, leader, name, syscall.ENOSPC, followers...); err != nil {
			t.Errorf("append: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := leader.Delete(ctx, name); err != nil {
			t.Errorf("deletion: %v", err)
		}
	})
}

func TestALogThatCannotBeShortenedIsDiskPressure(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		name := numbered(0)
		mustCreate(t, c.peers[0].Node, creation(name, octets))
		leader, followers := c.leads(name)
		if err := failSnapshots(t, leader, name, syscall.EACCES, leader); err == nil {
			t.Fatal("no append was refused")
		}
		if why := leader.Host().Pressure(); why != "" {
			t.Errorf("after the first failures: %s", why)
		}
		time.Sleep(10 * time.Second)
		if why, want := leader.Host().Pressure(), fmt.Sprintf("group %d", leader.group(name).ID); !strings.Contains(why, want) {
			t.Errorf("the pressure is %q, and does not name %s", why, want)
		}
		leader.disk.SetFree(leader.journal.watermarks.Low - 1)
		if why := leader.Host().Pressure(); why == "" || strings.HasPrefix(why, roomLeft) {
			t.Errorf("a warning hides the refusal: %q", why)
		}
		leader.disk.SetFree(-1)
		if why := followers[0].Host().Pressure(); why != "" {
			t.Errorf("on a healthy member: %s", why)
		}
		leader.disk.ClearRules()
		time.Sleep(6 * time.Second)
		if why := leader.Host().Pressure(); why != "" {
			t.Errorf("after the cause has ended: %s", why)
		}
	})
}

func TestAStartOnAFullDiskDeletesOnlyUnusedTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		n := open(t, o)
		writeIdle(t, n)
		compactAll(t, n)
		closeNode(t, n)
		if err := vfs.ReplaceFile(disk, path.Join(datadir.IndexPath(o.Dir), "0000000000000007.sst"), make([]byte, 100<<10)); err != nil {
			t.Fatal(err)
		}
		disk.SetFree(0)
		n = open(t, o)
		defer closeNode(t, n)
		checkIdle(t, n)
		if repairs := n.Stats().Repairs; repairs != 0 {
			t.Errorf("%d repairs", repairs)
		}
	})
}

// A start with another object store records that before it opens the journal.
func TestAStartFreesSpaceBeforeItsFirstWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		n := open(t, small(t, disk, RaftWAL))
		mustCreate(t, n, creation("v1/a", octets))
		mustAppend(t, n, addition("v1/a", octets, []byte("kept")))
		settled()
		disk = disk.KillClone()
		closeNode(t, n)
		disk.SetFree(0)
		o := small(t, disk, RaftWAL)
		o.Objects = func() (Objects, error) {
			if err := vfs.ReplaceFile(disk, "data/cold.json", []byte("{}")); err != nil {
				return nil, err
			}
			return objectsOn(disk, RaftWAL)()
		}
		n = open(t, o)
		defer closeNode(t, n)
		wantContent(t, n, "v1/a", "kept")
	})
}

func TestAStartOnAFullDiskKeepsAllTablesIfASnapshotIsUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		n := open(t, o)
		writeIdle(t, n)
		compactAll(t, n)
		closeNode(t, n)
		before := tablesIn(t, disk)
		disk.SetFree(0)
		disk.Inject(faultfs.Rule{Op: faultfs.OpRead, Match: datadir.GroupPath(o.Dir, 1), Err: syscall.EIO})
		if _, err := Open(t.Context(), o); err == nil {
			t.Fatal("the node has started")
		}
		if after := tablesIn(t, disk); !slices.Equal(after, before) {
			t.Errorf("the tables are %q, and were %q", after, before)
		}
	})
}

// The refusal tells the operator to put the file back, so its tables must still be there.
func TestAStartKeepsTheTablesOfAMissingSnapshot(t *testing.T) {
	for name, test := range map[string]struct {
		groups int
		free   int64
	}{"full disk": {4, 1 << 20}, "only group": {1, -1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New()
				o := small(t, disk, RaftWAL)
				o.Groups = test.groups
				n := open(t, o)
				writeIdle(t, n)
				compactAll(t, n)
				closeNode(t, n)
				before, folder := tablesIn(t, disk), datadir.GroupPath(o.Dir, 0)
				names, err := disk.List(folder)
				if err != nil {
					t.Fatal(err)
				}
				snapshot := path.Join(folder, names[0])
				if err := disk.Rename(snapshot, snapshot+".aside"); err != nil {
					t.Fatal(err)
				}
				disk.SetFree(test.free)
				if _, err := Open(t.Context(), o); !errors.Is(err, raftnode.ErrGap) {
					t.Fatalf("start without the snapshot: %v", err)
				}
				if after := tablesIn(t, disk); !slices.Equal(after, before) {
					t.Fatalf("the tables are %q, and were %q", after, before)
				}
				if err := disk.Rename(snapshot+".aside", snapshot); err != nil {
					t.Fatal(err)
				}
				n = open(t, o)
				defer closeNode(t, n)
				checkIdle(t, n)
			})
		})
	}
}

// A snapshot of a healthy group can fail once, as when it coincides with a change of the
// membership.
func TestASnapshotThatFailsOnceRefusesNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		o.Shards, o.Groups, o.CacheStreams = 1, 1, 1000
		o.JournalBytes, o.Objects = 1<<20, objectsOn(faultfs.New(), RaftWAL)
		disk.SetFree(3 << 20) // so a healthy log is longer than a stalled one may be
		n := open(t, o)
		defer closeNode(t, n)
		mustCreate(t, n, creation("v1/a", octets))
		disk.Inject(faultfs.Rule{Op: faultfs.OpCreate, Match: datadir.GroupPath(o.Dir, 0), Nth: 1, Err: syscall.EMFILE})
		for i := range 300 {
			mustAppend(t, n, addition("v1/a", octets, filler(i, 6000)))
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// Each replica keeps its newest entries after a snapshot. Those of all groups together must fit
// into the journal.
func TestTheNewestEntriesOfManyGroupsFitIntoTheJournal(t *testing.T) {
	onTrio(t, func(c *trio) { c.groups = 8 }, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		for g := range uint32(c.groups) {
			name := inGroup(n, g, "busy")
			mustCreate(t, n, creation(name, octets))
			for i := range 12 {
				mustAppend(t, n, addition(name, octets, filler(i, 6000)))
				time.Sleep(100 * time.Millisecond)
			}
		}
		for _, g := range n.groups.All() {
			if err := g.Engine.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if _, live := n.journal.logs.Held(); live > n.options.JournalBytes*3/4 {
			t.Errorf("after a snapshot of each group, %d KiB are live in a journal of %d KiB", live>>10, n.options.JournalBytes>>10)
		}
	})
}
