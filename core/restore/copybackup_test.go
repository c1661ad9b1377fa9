package restore_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// contentsOf returns all that a store has, by key.
func contentsOf(t *testing.T, s shared) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for object, err := range s.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		data := make([]byte, object.Size)
		if _, err := s.Get(t.Context(), object.Key, data, 0); err != nil {
			t.Fatal(err)
		}
		all[object.Key] = string(data)
	}
	return all
}

// withBase returns a store with one stream, and the backup "base" of it.
func withBase(t *testing.T) shared {
	t.Helper()
	s := newShared(t)
	n := open(t, s.options(t, faultfs.New()))
	create(t, n, 0)
	backUp(t, n, "base")
	closeNode(t, n)
	return s
}

// putNamesakes gives to another intact object under the name of each object of from that holds
// data. Two histories of release 0.6 or earlier have such objects.
func putNamesakes(t *testing.T, from, to shared, data string, sameSize bool) {
	t.Helper()
	for key, content := range contentsOf(t, from) {
		id, ok := coldobject.ParseKey(key)
		for i := 0; ok && strings.Contains(content, data); i++ {
			// The name fills the gaps between sizes.
			name, n := "v1/x"+strings.Repeat("x", i%8), uint64(1+i/8)
			o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: stream.Name(name), ID: 1, To: n, Parts: [][]byte{make([]byte, n)}}})
			if err != nil || int(n) > len(content) {
				t.Fatalf("no object of %d bytes: %v", len(content), err)
			}
			if (objstore.Size(o.Parts) == len(content)) != sameSize {
				continue
			}
			if err := to.Put(t.Context(), key, o.Parts...); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
}

func TestACopyRefusesADestinationWithAnotherHistory(t *testing.T) {
	testtier.Large(t)
	for _, c := range []struct {
		name, data  string
		interrupted bool // the first copy has written no parts
	}{
		{"same size", "bobby", false},
		{"other size", "bob", false},
		{"same size, only objects", "bobby", true},
		{"other size, only objects", "bob", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, x, y, vault := withBase(t), newShared(t), newShared(t), newShared(t)
				for data, store := range map[string]shared{"alice": x, c.data: y} {
					copyBackup(t, s, store, "base")
					n := restored(t, store, restore.Options{Backup: "base"})
					add(t, n, 0, data)
					backUp(t, n, data)
					closeNode(t, n)
				}
				copyBackup(t, s, vault, "base")
				copyBackup(t, x, vault, "alice")
				for g := uint32(0); c.interrupted && g < 3; g++ {
					if err := deletion.BackupPart(t.Context(), vault, manifest.BackupID{Name: "alice", Request: "r-alice"}, g); err != nil {
						t.Fatal(err)
					}
				}
				if c.interrupted {
					putNamesakes(t, y, vault, c.data, len(c.data) == len("alice"))
				}
				before := contentsOf(t, vault)
				if _, err := restore.CopyBackup(t.Context(), y, vault, c.data); !errors.Is(err, restore.ErrDiverged) {
					t.Errorf("the copy of the other history: %v", err)
				}
				if !maps.Equal(before, contentsOf(t, vault)) {
					t.Error("the destination has changed")
				}
				copyBackup(t, x, vault, "alice")
				for key := range before {
					// The other history must not fill the gaps of a damaged backup either.
					if _, ok := coldobject.ParseKey(key); ok {
						if err := vault.Delete(t.Context(), key); err != nil {
							t.Fatal(err)
						}
					}
				}
				if _, err := restore.CopyBackup(t.Context(), y, vault, c.data); !errors.Is(err, restore.ErrDiverged) || !strings.Contains(err.Error(), "alice") {
					t.Errorf("the copy into a damaged backup: %v", err)
				}
			})
		})
	}
}

// notedReads notes the keys that are read.
type notedReads struct {
	objstore.Conditional
	keys sync.Map
}

func (r *notedReads) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	r.keys.Store(key, nil)
	return r.Conditional.Get(ctx, key, dst, offset)
}

func TestACopyOfOneHistoryReadsNoDataAgainAndRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, vault := withBase(t), newShared(t)
		copyBackup(t, s, vault, "base")
		var data string
		for key, content := range contentsOf(t, vault) {
			if _, ok := coldobject.ParseKey(key); ok && strings.Contains(content, "kept 0") {
				data = key
			}
		}
		n := restored(t, s, restore.Options{Backup: "base"})
		defer closeNode(t, n)
		for i, deleted := range [][]string{nil, {"base", "b0"}} {
			// First the source has a backup of the vault, then only lineages are left.
			backup := fmt.Sprint("b", i)
			create(t, n, 1+i)
			backUp(t, n, backup)
			from := &notedReads{Conditional: s}
			for _, name := range deleted {
				if err := n.Cold().Backups.DeleteBackup(t.Context(), name); err != nil {
					t.Fatal(err)
				}
				checkpoint()
			}
			if _, err := restore.CopyBackup(t.Context(), from, vault, backup); err != nil {
				t.Fatal(err)
			}
			if _, read := from.keys.Load(data); read || data == "" {
				t.Errorf("the copy of %s has read %q again", backup, data)
			}
		}
		before := contentsOf(t, vault)
		for key, content := range before {
			if _, ok := coldobject.ParseAnyKey(key); ok {
				if err := vault.Put(t.Context(), key, []byte(content[:len(content)/2])); err != nil {
					t.Fatal(err)
				}
			}
		}
		copyBackup(t, s, vault, "b1")
		// The node may have compacted the object of the first backup, which this one then does not
		// need.
		parts, err := manifest.ReadBackupParts(t.Context(), s, manifest.BackupID{Name: "b1", Request: "r-b1"})
		if err != nil {
			t.Fatal(err)
		}
		after, hasData := contentsOf(t, vault), false
		for _, part := range parts {
			needed, err := deletion.ReadRootNeeds(t.Context(), s, &part.Root)
			if err != nil {
				t.Fatal(err)
			}
			for _, key := range needed.All() {
				if hasData = hasData || strings.Contains(after[key], "kept 0"); after[key] != before[key] {
					t.Errorf("the truncated copy of %s is not repaired", key)
				}
			}
		}
		if !hasData {
			t.Error("the copy lacks the data")
		}
	})
}

func TestAnEarlierBackupOfANameIsRestoredByItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, vault := newShared(t), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		create(t, n, 0)
		for day := range 2 {
			err := n.Cold().Backups.CreateBackup(t.Context(), "daily", fmt.Sprintf("2026122%dT161122Z-RANDOM", day))
			checkpoint()
			copyBackup(t, s, vault, "daily")
			if err := errors.Join(err, n.Cold().Backups.DeleteBackup(t.Context(), "daily")); err != nil {
				t.Fatal(err)
			}
			add(t, n, 0, "+")
			checkpoint()
		}
		closeNode(t, n)
		for _, o := range []restore.Options{{To: newShared(t)}, {}} {
			o.Backup = "daily-20261220T161122Z"
			n = restored(t, vault, o)
			expect(t, n, 0, "kept 0")
			closeNode(t, n)
		}
		n = restored(t, vault, restore.Options{Backup: "daily", To: newShared(t)})
		expect(t, n, 0, "kept 0+")
		closeNode(t, n)
	})
}

// A member's directory has no identity, and the member deletes objects that it does not know.
func TestACopyRefusesAUsedDestinationWithoutIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, member, damaged, vault := withBase(t), newShared(t), withBase(t), newShared(t)
		copyBackup(t, s, vault, "base")
		err := member.Put(t.Context(), coldobject.ID{Group: 1, Object: 1 << 40}.Key(), []byte("of the member"))
		if err := errors.Join(err, damaged.Delete(t.Context(), manifest.IdentityKey), vault.Delete(t.Context(), manifest.IdentityKey)); err != nil {
			t.Fatal(err)
		}
		for _, to := range []shared{member, damaged} {
			before := contentsOf(t, to)
			if _, err := restore.CopyBackup(t.Context(), s, to, "base"); !errors.Is(err, manifest.ErrForeign) {
				t.Errorf("copied with %v", err)
			}
			if !maps.Equal(before, contentsOf(t, to)) {
				t.Error("the destination has changed")
			}
		}
		copyBackup(t, s, vault, "base")
	})
}

func TestACopyBelowThePrefixOfBackupsAddsNoBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, vault := withBase(t), newShared(t)
		copyBackup(t, s, vault, "base")
		for key, content := range contentsOf(t, vault) {
			if _, err := s.Create(t.Context(), manifest.BackupsPrefix+key, []byte(content)); err != nil {
				t.Fatal(err)
			}
		}
		if ids, err := manifest.Backups(t.Context(), s, 1); err != nil || len(ids) != 1 || ids[0].Name != "base" {
			t.Errorf("the backups are %v, %v, want only base", ids, err)
		}
	})
}
