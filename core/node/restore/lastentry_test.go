package restore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/restore"
	"ursula/core/storage/datadir"
	"ursula/core/storage/vfs/faultfs"
)

// asMember returns a copy of a standalone node's disk that claims to be a cluster member's. Its last
// entry is then not known to be committed.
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

// A member's last entry may have been replaced by a later leader, whose offsets clients may hold.
func TestTheLastEntryOfADeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t), faultfs.New()
		o := s.options(t, disk)
		o.CheckpointEvery = time.Hour
		n := open(t, o)
		create(t, n, 0)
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
		expect(t, n, 0, "kept 0BBBB")
		closeNode(t, n)
	})
}
