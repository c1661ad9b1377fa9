package restore_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"ursula/core/cold/manifest"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// rivalry is a store with a backup, which two restores want.
type rivalry struct {
	from shared
	to   objstore.Conditional // nil: they take the store over
}

func withAndWithoutTarget(t *testing.T, test func(*testing.T, rivalry)) {
	for _, how := range []string{"takeover", "elsewhere"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := filled(t)
				r := rivalry{from: on(t, d.store)}
				if how == "elsewhere" {
					r.to = on(t, d.other)
				}
				test(t, r)
			})
		})
	}
}

func (r rivalry) into(t *testing.T, disk vfs.FS) restore.Options {
	o := restore.Options{Node: r.from.options(t, nil), Backup: "b", To: r.to}
	if r.to != nil {
		o.Node = shared{r.to}.options(t, nil)
	}
	o.Node.FS = disk
	return o
}

func (r rivalry) plan(t *testing.T, disk vfs.FS) *restore.Plan {
	t.Helper()
	p, err := restore.Prepare(t.Context(), r.from, r.into(t, disk))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// hookedDisk is a disk that calls a function before each creation or removal of a file whose name
// contains a text.
type hookedDisk struct {
	vfs.FS
	text string
	call func()
}

func (d hookedDisk) before(name string) {
	if strings.Contains(name, d.text) {
		d.call()
	}
}

func (d hookedDisk) Create(name string) (vfs.File, error) {
	d.before(name)
	return d.FS.Create(name)
}

func (d hookedDisk) Remove(name string) error {
	d.before(name)
	return d.FS.Remove(name)
}

// The second restore comes when the first begins to fill the directory, when it is about to end,
// and afterwards.
func TestTheSecondRestoreIntoADirectoryChangesNothing(t *testing.T) {
	withAndWithoutTarget(t, func(t *testing.T, r rivalry) {
		disk := faultfs.New()
		late, refused := r.plan(t, disk), 0
		rival := func() {
			if _, err := r.plan(t, disk).Execute(t.Context()); !errors.Is(err, datadir.ErrInUse) {
				t.Errorf("during the first restore: %v", err)
			}
			refused++
		}
		if _, err := r.plan(t, hookedDisk{disk, "INCOMPLETE", rival}).Execute(t.Context()); err != nil || refused < 2 {
			t.Fatalf("the first restore, after %d others: %v", refused, err)
		}
		if _, err := late.Execute(t.Context()); !errors.Is(err, restore.ErrNotEmpty) {
			t.Errorf("after the first restore: %v", err)
		}
		checkAndClose(t, open(t, r.into(t, disk).Node))
	})
}

func TestARestoreReplacesNoClaimThatItsPlanDidNotKnow(t *testing.T) {
	withAndWithoutTarget(t, func(t *testing.T, r rivalry) {
		winner, loser := faultfs.New(), faultfs.New()
		late := r.plan(t, loser)
		if _, err := r.plan(t, winner).Execute(t.Context()); err != nil {
			t.Fatal(err)
		}
		expectLoss(t, late, loser)
		checkAndClose(t, open(t, r.into(t, winner).Node))
	})
}

// The loser would save the state that it meant to replace, as a backup whose objects the winner's
// cluster does not keep. The winner comes before the loser executes, or while it fills its
// directory.
func TestALateTakeoverLeavesNoBackupInTheWinnersStore(t *testing.T) {
	for _, whileFilling := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := filled(t)
			r, loser := rivalry{from: on(t, d.store)}, faultfs.New()
			rival := sync.OnceFunc(func() {
				if _, err := restore.Restore(t.Context(), r.from, restore.Options{Node: r.from.options(t, d.node)}); err != nil {
					t.Errorf("the winner: %v", err)
				}
			})
			began := false
			late := r.plan(t, hookedDisk{loser, "INCOMPLETE", func() { began = true; rival() }})
			if late.Kept == "" {
				t.Fatal("the plan saves no backup")
			}
			if !whileFilling {
				rival()
			}
			expectLoss(t, late, loser)
			if began != whileFilling {
				t.Errorf("while filling: %t: the loser has begun to write: %t", whileFilling, began)
			}
			if backups, err := manifest.Backups(t.Context(), r.from, 1); err != nil || len(backups) != 1 {
				t.Errorf("while filling: %t: the store has the backups %v: %v", whileFilling, backups, err)
			}
		})
	}
}

// hookedStore is a store that calls a function after each replacement of a key.
type hookedStore struct {
	objstore.Conditional
	key  string
	call func()
}

func (c hookedStore) Replace(ctx context.Context, key string, old objstore.Version, data ...[]byte) (objstore.Version, error) {
	version, err := c.Conditional.Replace(ctx, key, old, data...)
	if key == c.key {
		c.call()
	}
	return version, err
}

func TestARestoreWhoseClaimIsReplacedFails(t *testing.T) {
	withAndWithoutTarget(t, func(t *testing.T, r rivalry) {
		winner, loser := faultfs.New(), faultfs.New()
		rival := sync.OnceFunc(func() {
			if report, err := r.plan(t, winner).Execute(t.Context()); err != nil || report.Replaces != (r.to != nil) {
				t.Errorf("the later restore: %+v, %v", report, err)
			}
		})
		if r.to != nil {
			expectLoss(t, r.plan(t, hookedDisk{loser, "INCOMPLETE", rival}), loser)
		} else {
			lastClaim := hookedStore{r.from, manifest.RootKey(2), rival}
			expectLoss(t, rivalry{from: shared{lastClaim}}.plan(t, loser), loser)
		}
		checkAndClose(t, open(t, r.into(t, winner).Node))
	})
}

// The loser has found a root damaged, and stalls after it has replaced the identity.
func TestALoserDoesNotSetTheWinnersRootAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, loser := rivalry{from: on(t, filled(t).store)}, faultfs.New()
		if err := r.from.Put(t.Context(), manifest.RootKey(0), []byte("damaged")); err != nil {
			t.Fatal(err)
		}
		var won *manifest.Root
		rival := func() {
			_, err := r.plan(t, faultfs.New()).Execute(t.Context())
			if err == nil {
				won, err = manifest.ReadRoot(t.Context(), r.from, 0)
			}
			if err != nil {
				t.Fatalf("the winner: %v", err)
			}
		}
		stalling := hookedStore{r.from, manifest.IdentityKey, rival}
		expectLoss(t, rivalry{from: shared{stalling}}.plan(t, loser), loser)
		if root, err := manifest.ReadRoot(t.Context(), r.from, 0); err != nil || root.Nonce != won.Nonce {
			t.Errorf("the winner's root of epoch %d has become %+v: %v", won.Epoch, root, err)
		}
	})
}

func TestAKilledRestoreIsRepeatedInItsDirectory(t *testing.T) {
	withAndWithoutTarget(t, func(t *testing.T, r rivalry) {
		disk := faultfs.New()
		var left []*faultfs.FS
		kill := func() { left = append(left, disk.KillClone()) }
		if _, err := r.plan(t, hookedDisk{disk, "INCOMPLETE", kill}).Execute(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, disk = range left {
			if _, err := r.plan(t, disk).Execute(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		checkAndClose(t, open(t, r.into(t, disk).Node))
	})
}

func expectLoss(t *testing.T, p *restore.Plan, disk vfs.FS) {
	t.Helper()
	if _, err := p.Execute(t.Context()); !errors.Is(err, objstore.ErrConflict) {
		t.Errorf("the restore that has lost the store: %v", err)
	}
	if left, _ := disk.List("data"); len(left) > 0 {
		t.Errorf("its directory has %v", left)
	}
}
