package restore_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// asMember returns a copy of a standalone node's disk that claims to be a cluster member's. Its
// last entry is then not known to be committed.
func asMember(t *testing.T, disk *faultfs.FS) *faultfs.FS {
	t.Helper()
	disk = disk.KillClone()
	d, err := datadir.Claim(datadir.Options{FS: disk, Dir: "data", NodeID: node.DefaultNodeID, Engine: node.RaftWAL})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.Form("cluster", 3, []string{node.DefaultNodeID, "b", "c"}), d.Close()); err != nil {
		t.Fatal(err)
	}
	return disk
}

// withOneStream opens a node that writes a checkpoint only each hour, and creates stream 0.
func withOneStream(t *testing.T) (shared, *faultfs.FS, node.Options, *node.Node) {
	t.Helper()
	s, disk := newShared(t), faultfs.New()
	o := s.options(t, disk)
	o.CheckpointEvery = time.Hour
	n := open(t, o)
	create(t, n, 0)
	return s, disk, o, n
}

// A member's last entry may have been replaced by a later leader, whose offsets clients may hold.
func TestTheLastEntryOfADeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, o, n := withOneStream(t)
		checkpoint()
		majority, committed := disk.KillClone(), tailOf(t, n, 0)
		add(t, n, 0, "AAAA")
		deposed, last := asMember(t, disk), tailOf(t, n, 0)
		closeNode(t, n)
		recovered := func() *node.Node {
			return restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, deposed.KillClone())}, To: newShared(t)})
		}

		n = recovered()
		if info := expect(t, n, 0, "kept 0AAAA"); info.Check(last) != nil {
			t.Error("the offset of the last entry is refused, although there was no later leader")
		}
		closeNode(t, n)

		id, err := manifest.ReadIdentity(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}
		for g := range uint32(3) {
			root, err := manifest.ReadRoot(t.Context(), s, g)
			if err == nil {
				_, err = manifest.NewWriter(s, id, g).Claim(t.Context(), root.Term+1)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		n = recovered()
		if info := expect(t, n, 0, "kept 0AAAA"); info.Check(last) == nil || info.Resume(last) != committed {
			t.Errorf("after a later leader, the offset of the last entry resumes at %s, want 410 and %s", info.Resume(last), committed)
		}
		closeNode(t, n)

		o.FS = majority // goes on without the entry
		if err := s.Delete(t.Context(), "heartbeat.json"); err != nil {
			t.Fatal(err)
		}
		n = open(t, o)
		add(t, n, 0, "BBBB")
		if err := n.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		n = recovered()
		info := expect(t, n, 0, "kept 0BBBB")
		closeNode(t, n)

		other := info.At(info.Tail)
		n = restored(t, s, restore.Options{Survivors: []restore.Survivor{survivor(t, deposed.KillClone())}, Prefer: "data", To: newShared(t)})
		if info := expect(t, n, 0, "kept 0AAAA"); info.Check(other) == nil || info.Resume(other) != committed {
			t.Errorf("with the directory preferred, the offset of other bytes resumes at %s, want 410 and %s", info.Resume(other), committed)
		}
		closeNode(t, n)
	})
}

// aroundASplit splits a group. It returns the disk as it was before the log had the split, and
// after, but without the child.
func aroundASplit(t *testing.T, n *node.Node, disk *faultfs.FS, group uint32) (before, after *faultfs.FS) {
	t.Helper()
	var mu sync.Mutex
	synctest.Wait()
	after, started := disk.KillClone(), false
	disk.Observe(func(op faultfs.Op, file string) {
		mu.Lock()
		defer mu.Unlock()
		started = started || strings.HasPrefix(file, datadir.GroupPath("data", 3))
		if !started && op == faultfs.OpSync && strings.HasPrefix(file, datadir.JournalPath("data")) {
			before, after = after, disk.KillClone()
		}
	})
	split(t, n, group, true)
	time.Sleep(time.Second)
	synctest.Wait()
	disk.Observe(nil)
	return before, after
}

// The child of a split that a later leader has replaced never existed, and must not take the slots
// from its parent.
func TestASplitInTheLastEntryOfADeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk, o, n := withOneStream(t)
		checkpoint()
		closeNode(t, n)

		o.CheckpointEvery = 0 // the store must not learn of the split
		n = open(t, o)
		add(t, n, 0, "AAAA")
		majority, deposed := aroundASplit(t, n, disk, groupOf(0))
		deposed = asMember(t, deposed)
		closeNode(t, n)
		recovered := func(want string, groups int, disks ...*faultfs.FS) {
			t.Helper()
			o := restore.Options{To: newShared(t)}
			for _, disk := range disks {
				o.Survivors = append(o.Survivors, survivor(t, disk.KillClone()))
			}
			o.Node = o.To.(shared).options(t, faultfs.New())
			if report, err := restore.Restore(t.Context(), s, o); err != nil {
				t.Fatal(err)
			} else if len(report.Groups) != groups {
				t.Errorf("recovered %d groups, want %d", len(report.Groups), groups)
			}
			n := open(t, o.Node)
			defer closeNode(t, n)
			expect(t, n, 0, want)
		}
		recovered("kept 0AAAA", 4, deposed)

		o.FS = majority
		n = open(t, o)
		add(t, n, 0, "BBBB")
		closeNode(t, n)
		recovered("kept 0AAAABBBB", 3, deposed, asMember(t, majority))

		o.CheckpointEvery = time.Hour
		n = open(t, o)
		checkpoint()
		if err := n.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		recovered("kept 0AAAABBBB", 3, deposed)
	})
}
