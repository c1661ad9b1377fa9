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

// lastClaim is a store that calls a function after a takeover has claimed the last root.
type lastClaim struct {
	objstore.Conditional
	call func()
}

func (c lastClaim) Replace(ctx context.Context, key string, old objstore.Version, data ...[]byte) (objstore.Version, error) {
	version, err := c.Conditional.Replace(ctx, key, old, data...)
	if key == manifest.RootKey(2) {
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
			expectLoss(t, rivalry{from: shared{lastClaim{r.from, rival}}}.plan(t, loser), loser)
		}
		checkAndClose(t, open(t, r.into(t, winner).Node))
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
