package restore_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/integration/lib/testtier"
)

// savedWithoutRoots splits the given groups, loses or damages some roots, and saves a backup. It
// returns how many streams those roots had.
func savedWithoutRoots(t *testing.T, parents []uint32, all, damaged bool, groups ...uint32) (s shared, backup string, lost int) {
	t.Helper()
	s = newShared(t)
	n := open(t, s.options(t, faultfs.New()))
	fill(t, n)
	for _, parent := range parents {
		split(t, n, parent, all)
		checkpoint()
		checkpoint()
	}
	closeNode(t, n)
	rootOf := func(group uint32) *manifest.Root {
		root, err := manifest.ReadRoot(t.Context(), s, group)
		if err != nil {
			t.Fatal(err)
		}
		return root
	}
	contents := contentsOf(t, s)
	for _, group := range groups {
		lost += int(rootOf(group).Streams)
		key := fmt.Sprintf("g%05d/root.json", group)
		delete(contents, key)
		if damaged {
			contents[key] = "junk"
		}
	}
	s = storeWith(t, contents)
	identity, err := manifest.ReadIdentity(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	m := deletion.Manifest{Objects: s, Documents: s, Identity: identity}
	id, err := m.SaveRoots(t.Context(), rootOf(0), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return s, id.Name, lost
}

func TestASavedBackupWithoutAChildsRootRestoresTheRest(t *testing.T) {
	testtier.Large(t)
	for _, c := range []struct {
		parents, lost []uint32
		damaged       bool
	}{
		{[]uint32{0}, []uint32{3}, false},
		{[]uint32{0}, []uint32{3}, true},
		{[]uint32{0, 3}, []uint32{3}, false},
		{[]uint32{0, 3, 3}, []uint32{3, 4}, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, backup, lost := savedWithoutRoots(t, c.parents, false, c.damaged, c.lost...)
				to := newShared(t)
				o := restore.Options{Backup: backup, To: to, Node: to.options(t, faultfs.New())}
				if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrIncomplete) {
					t.Fatalf("without Partial: %v", err)
				}
				o.Partial = true
				n := restored(t, s, o)
				absent := 0
				for i := range 30 {
					if _, err := n.Read(t.Context(), name(i), store.ReadRequest{Max: 1}); err != nil {
						absent++
						create(t, n, i)
						if i == 3 {
							add(t, n, i, "lost")
						}
					}
				}
				if absent != lost || lost == 0 {
					t.Errorf("%d streams are absent, and the roots had %d", absent, lost)
				}
				checkpoint()
				closeNode(t, n)
				expectFilled(t, to, "")
			})
		})
	}
}

// Group 3 has passed all of its slots on, so no stream is lost with its root.
func TestASavedBackupNeedsNoRootOfAChildWithoutSlots(t *testing.T) {
	testtier.Large(t)
	for _, damaged := range []bool{false, true} {
		t.Run(fmt.Sprint(damaged), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, backup, _ := savedWithoutRoots(t, []uint32{0, 3}, true, damaged, 3)
				expectFilled(t, s, backup)
			})
		})
	}
}
