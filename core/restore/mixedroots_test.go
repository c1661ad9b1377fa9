package restore_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/node"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

func storeWith(t *testing.T, contents map[string]string) shared {
	t.Helper()
	s := newShared(t)
	for key, data := range contents {
		if err := s.Put(t.Context(), key, []byte(data)); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// splitRandomly splits groups that have slots, and waits for their checkpoints.
func splitRandomly(t *testing.T, n *node.Node, random *rand.Rand, owners []uint32, times int) []uint32 {
	t.Helper()
	for range times {
		i, all := random.IntN(len(owners)), random.IntN(5) == 0
		child, err := n.Splitter().Split(t.Context(), owners[i], all)
		if err != nil {
			t.Fatal(err)
		}
		if all {
			owners[i] = child
		} else {
			owners = append(owners, child)
		}
		checkpoint()
	}
	return owners
}

// A node starts on a copy of its store from before several splits and a compaction. The backup that
// it saves has roots from before the splits, and those of the descendants that lack no object.
func TestRootsSavedAfterSeveralSplitsCanBeRestored(t *testing.T) {
	testtier.Slow(t)
	for seed := range uint64(7) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				random, s, disk := rand.New(rand.NewPCG(seed, 0)), newShared(t), faultfs.New()
				n := open(t, s.options(t, disk))
				for i := 30; i < 45; i++ {
					create(t, n, i)
				}
				fill(t, n)
				checkpoint()
				owners := splitRandomly(t, n, random, []uint32{0, 1, 2}, int(seed%3))
				older := storeWith(t, contentsOf(t, s))
				splitRandomly(t, n, random, owners, 12)
				rewrite(t, n)
				closeNode(t, n)
				n = open(t, older.options(t, disk))
				time.Sleep(3 * time.Minute)
				closeNode(t, n)

				saved, err := restore.ListBackups(t.Context(), older)
				if err != nil || len(saved) == 0 {
					t.Fatalf("saved backups: %+v, %v", saved, err)
				}
				archive := newShared(t)
				copyBackup(t, older, archive, saved[0].Name)
				if f, err := restore.Verify(t.Context(), archive); err != nil || len(f.Damage) > 0 || len(f.Backups) != 1 {
					t.Errorf("verify the copy: %+v, %v", f, err)
				}
				expectFilled(t, older, saved[0].Name)
			})
		})
	}
}

// A parent keeps its root until all children have theirs, which they may write in any order.
func TestOnlyTheSecondChildHasARoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		checkpoint()
		before := contentsOf(t, s)
		for range 2 {
			split(t, n, 0, false)
			checkpoint()
		}
		closeNode(t, n)
		for key, data := range contentsOf(t, s) {
			if _, isObject := coldobject.ParseAnyKey(key); isObject || key == "g00004/root.json" {
				before[key] = data
			}
		}
		s = storeWith(t, before)
		if f, err := restore.Verify(t.Context(), s); err != nil || len(f.Damage) > 0 {
			t.Errorf("verify: %+v, %v", f, err)
		}
		expectFilled(t, s, "")
	})
}

// After a restore, an initial group names all groups with its slots. It does not wait for the root
// of one that was added to a later group.
func TestAnAddedGroupWithoutARootIsRestoredFromItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		split(t, n, 0, true)
		checkpoint()
		checkpoint()
		contents := contentsOf(t, s)
		advance := func(root string) {
			closeNode(t, n)
			for key, data := range contentsOf(t, s) {
				if _, isObject := coldobject.ParseAnyKey(key); isObject || key == root {
					contents[key] = data
				}
			}
			s = storeWith(t, contents)
		}
		for range 2 {
			split(t, n, 3, false)
			checkpoint()
		}
		advance("g00005/root.json")

		o := restore.Options{Node: s.options(t, faultfs.New())}
		if r, err := restore.Restore(t.Context(), s, o); err != nil || len(r.Groups) != 7 {
			t.Fatalf("restore: %+v, %v", r, err)
		}
		contents = contentsOf(t, s)
		n = open(t, o.Node)
		checkpoint()
		advance("g00000/root.json")
		expectFilled(t, s, "")
	})
}
