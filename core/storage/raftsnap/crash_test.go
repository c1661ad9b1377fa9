package raftsnap_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// The power is cut after every operation of three snapshots, several times with
// different luck. Each snapshot is there whole or not at all, the newest that
// was committed is always there, and the store goes on.
func TestCrashAfterEveryOperation(t *testing.T) {
	testtier.Slow(t)
	for step := 1; ; step++ {
		disk, committed := faultfs.New(), uint64(0)
		var crashed []*faultfs.FS
		var durable uint64
		seen := 0
		disk.Observe(func(faultfs.Op, string) {
			seen++
			if seen == step {
				for seed := range uint64(4) {
					crashed = append(crashed, disk.CrashClone(rand.New(rand.NewPCG(seed, uint64(step)))))
				}
				durable = committed
			}
		})
		s := open(t, disk)
		for order := uint64(1); order <= 3; order++ {
			mustWrite(t, s, order, "", content(order, size(order)))
			committed = order
		}
		if crashed == nil {
			if step < 20 {
				t.Fatalf("only %d operations were seen", step)
			}
			return
		}
		for _, after := range crashed {
			checkCrashed(t, after, durable)
		}
	}
}

func size(order uint64) int { return 100 + 300_000*int(order%2) }

func checkCrashed(t *testing.T, disk *faultfs.FS, durable uint64) {
	t.Helper()
	s := open(t, disk)
	newest := uint64(0)
	for i, id := range list(t, s) {
		order := orderOf(t, id)
		if i == 0 {
			newest = order
		}
		wantSnapshot(t, s, id, "", content(order, size(order)))
	}
	if newest < durable {
		t.Fatalf("newest snapshot is %d, but %d was committed", newest, durable)
	}
	mustWrite(t, s, 9, "", content(9, 100))
	wantSnapshot(t, s, list(t, s)[0], "", content(9, 100))
	if names, _ := disk.List(dir); len(names) > 2 {
		t.Fatalf("left behind: %v", names)
	}
}

func orderOf(t *testing.T, id string) uint64 {
	t.Helper()
	var order uint64
	for _, c := range id {
		order = order*10 + uint64(c-'0')
	}
	return order
}

// Every operation that can fail fails once. A snapshot that was not committed
// is not there afterwards, its temporary file is gone, and the one before stays.
func TestEveryOperationFails(t *testing.T) {
	for _, op := range []faultfs.Op{
		faultfs.OpCreate, faultfs.OpWrite, faultfs.OpSync, faultfs.OpRename, faultfs.OpSyncDir, faultfs.OpRemove,
	} {
		for nth := 1; ; nth++ {
			disk := faultfs.New()
			s := open(t, disk)
			mustWrite(t, s, 1, "", content(1, size(1)))
			mustWrite(t, s, 2, "", content(2, size(2)))
			before := disk.Count(op)
			disk.Inject(faultfs.Rule{Op: op, Nth: nth, Short: 100, Err: errBroken})
			err := write(s, 3, "", content(3, size(3)))
			if disk.Count(op)-before < nth {
				break
			}
			if err == nil {
				t.Fatalf("%s %d failed and nobody was told", op, nth)
			}
			if listed := list(t, s)[0] == third; listed != errors.Is(err, raftsnap.ErrLeftover) {
				t.Errorf("%s %d: the snapshot is listed: %v; the error is %v", op, nth, listed, err)
			}
			disk.ClearRules()
			checkFailed(t, disk, s)
		}
	}
}

func checkFailed(t *testing.T, disk *faultfs.FS, s *raftsnap.Store) {
	t.Helper()
	for _, id := range list(t, raftsnap.OpenReadOnly(disk, dir)) {
		order := orderOf(t, id)
		wantSnapshot(t, s, id, "", content(order, size(order)))
	}
	if got := list(t, s); len(got) == 0 || orderOf(t, got[0]) < 2 {
		t.Fatalf("snapshots left: %v", got)
	}
	if names, _ := disk.List(dir); len(names) != len(list(t, raftsnap.OpenReadOnly(disk, dir))) {
		t.Fatalf("temporary files left: %v", names)
	}
	mustWrite(t, s, 4, "", content(4, size(1)))
	wantSnapshot(t, s, list(t, s)[0], "", content(4, size(1)))
}

// A kill can leave a snapshot whose name is not durable yet. Raft truncates its log by what the
// next start finds, so that snapshot must survive a later power loss.
func TestPowerLossAfterARestartFromAKill(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	mustWrite(t, s, 1, "", content(1, size(1)))
	var killed *faultfs.FS
	disk.Observe(func(op faultfs.Op, _ string) {
		if op == faultfs.OpRename {
			killed = disk.KillClone()
		}
	})
	mustWrite(t, s, 2, "", content(2, size(2)))
	if found := orderOf(t, list(t, open(t, killed))[0]); found != 2 {
		t.Fatalf("the start found snapshot %d", found)
	}
	for seed := range uint64(20) {
		checkCrashed(t, killed.CrashClone(rand.New(rand.NewPCG(seed, 0))), 2)
	}
}

// A caller that finds a snapshot deletes the log before it, or drops the state that it replaces.
func TestASnapshotIsNotListedBeforeItsNameIsDurable(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	mustWrite(t, s, 1, "", nil)
	check := func(when string) {
		if got := list(t, s); !slices.Equal(got, []string{first}) {
			t.Errorf("%s: List() = %v", when, got)
		}
	}
	disk.Observe(func(faultfs.Op, string) { check("during the commit") })
	disk.Inject(faultfs.Rule{Op: faultfs.OpSyncDir, Err: errBroken})
	disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Err: errBroken})
	if err := write(s, 3, "", nil); err == nil {
		t.Fatal("the commit did not fail")
	}
	check("after the commit")
	disk.Observe(nil)
	disk.ClearRules()
	mustWrite(t, s, 2, "two", nil)
	wantSnapshot(t, s, list(t, s)[0], "two", nil)
}

func TestAFailedCommitKeepsTheSnapshotOfTheSameID(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	mustWrite(t, s, 1, "", content(1, 100))
	disk.Inject(faultfs.Rule{Op: faultfs.OpSyncDir, Err: errBroken})
	if err := write(s, 1, "", content(1, 100)); err == nil {
		t.Fatal("the commit did not fail")
	}
	wantSnapshot(t, s, first, "", content(1, 100))
}
