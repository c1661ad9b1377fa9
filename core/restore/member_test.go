package restore_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// unmanaged hides the conditional writes of a store, so that a node writes no manifest there.
type unmanaged struct{ objstore.Store }

// Delete keeps the object. A member keeps what the backups in its directory need, which
// control/stores sees to.
func (unmanaged) Delete(context.Context, string) error { return nil }

// Close implements node.Objects.
func (unmanaged) Close() {}

// writeAsMember has the node on a disk put an object into a store, and leave the manifest as it is.
func writeAsMember(t *testing.T, s shared, disk *faultfs.FS) {
	t.Helper()
	o := s.options(t, disk)
	o.Objects, o.CheckpointEvery = func() (node.Objects, error) { return unmanaged{s}, nil }, 0
	n := open(t, o)
	add(t, n, 0, strings.Repeat("x", 100<<10))
	checkpoint()
	closeNode(t, n)
}

func TestAMembersDirectoryIsNotTakenOver(t *testing.T) {
	// A use returns the directory to restore from.
	type use func(t *testing.T, s shared, disk *faultfs.FS) shared
	inPlace := func(t *testing.T, s shared) *faultfs.FS {
		t.Helper()
		disk := faultfs.New()
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, disk), Backup: "b", Directory: true, Force: true}); err != nil {
			t.Fatal(err)
		}
		return disk
	}
	for name, used := range map[string]use{
		"deleted roots": func(t *testing.T, s shared, _ *faultfs.FS) shared {
			deleteAll(t, s, func(key string) bool { _, ok := manifest.ParseRootKey(key); return ok })
			return s
		},
		"stale roots": func(t *testing.T, s shared, disk *faultfs.FS) shared {
			writeAsMember(t, s, disk)
			return s
		},
		"restored before": func(t *testing.T, s shared, _ *faultfs.FS) shared {
			inPlace(t, s) // its node never starts
			closeNode(t, open(t, s.options(t, inPlace(t, s))))
			writeAsMember(t, s, inPlace(t, s))
			return s
		},
		"restored copy": func(t *testing.T, s shared, _ *faultfs.FS) shared {
			archive := newShared(t)
			copyBackup(t, s, archive, "b")
			inPlace(t, archive)
			writeAsMember(t, archive, inPlace(t, archive))
			return archive
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, disk := withBackup(t)
				s = used(t, s, disk)
				before := objectsIn(t, s)
				o := restore.Options{Node: s.options(t, faultfs.New()), Backup: "b", Directory: true, Force: true, Partial: true}
				if _, err := restore.Restore(t.Context(), s, o); !errors.Is(err, restore.ErrMember) || !strings.Contains(err.Error(), "--to") {
					t.Errorf("in place: %v", err)
				}
				o.To, o.Partial = newShared(t), false
				n := restored(t, s, o)
				expect(t, n, 0, "kept 0")
				closeNode(t, n)
				if !maps.Equal(before, objectsIn(t, s)) {
					t.Error("the directory has changed")
				}
			})
		})
	}
}

func withBackup(t *testing.T) (shared, *faultfs.FS) {
	t.Helper()
	s, disk := newShared(t), faultfs.New()
	n := open(t, s.options(t, disk))
	create(t, n, 0)
	backUp(t, n, "b")
	closeNode(t, n)
	return s, disk
}

func TestAMembersDirectoryIsNoTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := withBackup(t)
		to, disk := newShared(t), faultfs.New()
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: to.options(t, disk), To: to}); err != nil {
			t.Fatal(err)
		}
		writeAsMember(t, to, disk)
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: to.options(t, faultfs.New()), To: to}); !errors.Is(err, restore.ErrMember) {
			t.Errorf("a second restore: %v", err)
		}
	})
}
