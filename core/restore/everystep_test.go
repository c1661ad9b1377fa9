package restore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node"
	"ursula/core/objstore/dirstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// disks are those of the store, of another store, and of the node that a restore makes.
type disks struct{ store, other, node *faultfs.FS }

// afterEachStep returns what the disks hold after each change of one of them. The node's lose
// power, and the others only their client.
func (d disks) afterEachStep(work func()) (all []disks) {
	var mu sync.Mutex
	steps := 0
	take := func(faultfs.Op, string) {
		mu.Lock()
		defer mu.Unlock()
		if steps++; steps%testtier.Stride() != 0 {
			return
		}
		power := rand.New(rand.NewPCG(uint64(len(all)), 0))
		all = append(all, disks{d.store.KillClone(), d.other.KillClone(), d.node.CrashClone(power)})
	}
	for _, disk := range []*faultfs.FS{d.store, d.other, d.node} {
		disk.Observe(take)
		defer disk.Observe(nil)
	}
	work()
	return all
}

func on(t *testing.T, disk *faultfs.FS) shared {
	t.Helper()
	b, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "bucket"})
	if err != nil {
		t.Fatal(err)
	}
	return shared{b}
}

// filled returns a store with a backup, whose nodes are lost.
func filled(t *testing.T) disks {
	t.Helper()
	d := disks{faultfs.New(), faultfs.New(), faultfs.New()}
	s := on(t, d.store)
	n := open(t, s.options(t, faultfs.New()))
	fill(t, n)
	backUp(t, n, "b")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	return d
}

// TestARestoreEndsAtEveryStep makes nodes of the store itself, and of copies in another one. What
// an interrupted restore leaves is whole, or no node starts with it; the next restore has
// everything.
func TestARestoreEndsAtEveryStep(t *testing.T) {
	testtier.Slow(t)
	for _, elsewhere := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			again := func(d disks) (node.Options, error) {
				from, to := on(t, d.store), on(t, d.other)
				o := restore.Options{Node: from.options(t, d.node)}
				if elsewhere {
					o.Node, o.To = to.options(t, d.node), to
				}
				if !elsewhere {
					o.Node.CacheStreams = 2 // the groups then have tables, which the restore copies
				}
				_, err := restore.Restore(t.Context(), from, o)
				return o.Node, err
			}
			d := filled(t)
			all := d.afterEachStep(func() {
				if _, err := again(d); err != nil {
					t.Fatal(err)
				}
			})
			for i, left := range all {
				if _, err := left.node.Stat("data/node.json"); err == nil {
					o := on(t, left.store).options(t, left.node)
					if elsewhere {
						o = on(t, left.other).options(t, left.node)
					}
					if n, err := node.Open(t.Context(), o); err == nil {
						checkAndClose(t, n)
						continue
					}
				}
				left.node = faultfs.New()
				o, err := again(left)
				if err != nil {
					t.Fatalf("after step %d of %d: %v", i, len(all), err)
				}
				checkAndClose(t, open(t, o))
			}
		})
	}
}

// TestARestoreEndsAfterAnIOError fails each sync of the journal. No group can be elected
// afterwards, and the restore must not wait for that.
func TestARestoreEndsAfterAnIOError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := filled(t).store
		for n := 1; ; n += min(testtier.Stride(), 2) {
			from, disk := on(t, store.KillClone()), faultfs.New()
			disk.Inject(faultfs.Rule{Op: faultfs.OpSync, Match: "/journal/", Nth: n, Err: syscall.EIO})
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			o := restore.Options{Node: from.options(t, disk)}
			o.Node.OnFatal = nil
			_, err := restore.Restore(ctx, from, o)
			if ctx.Err() != nil {
				t.Fatalf("sync %d: the restore hangs: %v", n, err)
			}
			if cancel(); disk.Faults() == 0 {
				return
			}
		}
	})
}

func checkAndClose(t *testing.T, n *node.Node) {
	t.Helper()
	for i := range 30 {
		want := fmt.Sprint("kept ", i)
		if i == 3 {
			want += "lost" // not to the backup, which came later
		}
		if got, _ := content(t, n, name(i)); got != want {
			t.Errorf("%s has %q", name(i), got)
		}
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestACopyEndsAtEveryStep copies a backup again after each step, and restores the copy.
func TestACopyEndsAtEveryStep(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		d := filled(t)
		again := func(d disks) {
			if _, err := restore.CopyBackup(t.Context(), on(t, d.store), on(t, d.other), "b"); err != nil {
				t.Fatal(err)
			}
		}
		for _, left := range d.afterEachStep(func() { again(d) }) {
			again(left)
			copies := on(t, left.other)
			verify(t, copies)
			n := restored(t, copies, restore.Options{Backup: "b"})
			checkAndClose(t, n)
		}
	})
}
