package cold_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

func TestGateKeepsWhatASavedChildMayNeed(t *testing.T) {
	inWorlds(t, []string{"damaged root", "damaged root of a borrower", "lost part"}, func(t *testing.T, w *world, variant string) {
		const term = 7
		w.stop()
		w.stop = func() {}
		claim := func(group uint32) *manifest.Root {
			root, err := manifest.NewWriter(w.store, testStore, group).Claim(t.Context(), term)
			noError(t, err)
			return &root
		}
		object := coldobject.ID{Group: 1, Object: term<<stream.ObjectTermShift + 1}
		if variant == "damaged root of a borrower" {
			object.Group = 0
		}
		noError(t, w.store.Put(t.Context(), object.Key(), []byte("bytes")))
		claim(1)
		if variant != "lost part" {
			noError(t, w.store.Put(t.Context(), "g00001/root.json", []byte("junk")))
		}
		m := deletion.Manifest{Objects: w.store, Documents: w.store, Identity: testStore}
		id, err := m.SaveRoots(t.Context(), claim(0), time.Now())
		noError(t, err)
		part, err := manifest.ReadBackup(t.Context(), w.store, id, object.Group)
		noError(t, err)
		w.takeAway(t, "g00001/root.json")
		claim(1)
		if variant == "lost part" {
			w.takeAway(t, manifest.BackupKey(id, 1))
		}
		found, err := new(deletion.GateChecker).Check(t.Context(), m, deletion.Request{
			Group: object.Group, Term: term, Candidates: []string{object.Key()}, Backups: map[manifest.BackupID]uint64{id: part.To},
		})
		if err != nil || found.Vetoes[object.Key()].Backup != id.Name || found.Backups[id].Damaged != (object.Group == 1) {
			t.Errorf("%+v, %v", found, err)
		}
	})
}

// The saved root is one that the leader wrote, not one that it read from the store.
func TestASavedPartsBoundCoversItsObjects(t *testing.T) {
	inWorlds(t, []string{"own checkpoint"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		w.stored(t, "v1/a")
		w.create("v1/b", "other")
		pass(time.Minute)
		w.stop()
		w.succeed()
		store := &losesObjects{Store: w.store}
		w.restartOn(t, store)
		w.stored(t, "v1/c")
		store.on.Store(true)
		w.delete("v1/b")
		w.create("v1/d", strings.Repeat("x", 1<<17))
		pass(3 * time.Minute)
		ids, err := manifest.Backups(t.Context(), w.store, 1)
		if len(ids) == 0 {
			t.Fatalf("no root is saved: %v", err)
		}
		part, err := manifest.ReadBackup(t.Context(), w.store, ids[0], 0)
		noError(t, err)
		for _, key := range part.Root.Keys() {
			if id, _ := coldobject.ParseAnyKey(key); id.Object > part.To {
				t.Errorf("%s is above the bound %x", key, part.To)
			}
		}
	})
}

// losesObjects acknowledges uploads without storing them while it is on.
type losesObjects struct {
	objstore.Store
	on atomic.Bool
}

func (s *losesObjects) Put(ctx context.Context, key string, parts ...[]byte) error {
	if s.on.Load() {
		return nil
	}
	return s.Store.Put(ctx, key, parts...)
}

// flipsBits damages its next responses for the root of group 1, each in another way.
type flipsBits struct {
	objstore.Conditional
	left int
}

func (s *flipsBits) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	data, version, err := s.Conditional.Read(ctx, key, limit)
	if err == nil && key == "g00001/root.json" && s.left > 0 {
		data[len(data)/2+s.left] ^= 1
		s.left--
	}
	return data, version, err
}

func TestSavingAChildsRoot(t *testing.T) {
	inWorlds(t, []string{"damaged responses", "damaged root", "lost root"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		w.stored(t, "v1/a")
		w.split(w.group, true)
		pass(3 * time.Minute)
		w.stop()
		w.stop = func() {}
		documents, missing := &flipsBits{Conditional: w.store}, 1
		switch variant {
		case "damaged responses":
			documents.left, missing = 4, 0
		case "damaged root":
			noError(t, w.store.Put(t.Context(), "g00001/root.json", []byte("junk")))
		case "lost root":
			w.takeAway(t, "g00001/root.json")
		}
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		noError(t, err)
		m := deletion.Manifest{Objects: w.store, Documents: documents, Identity: testStore}
		id, err := m.SaveRoots(t.Context(), root, time.Now())
		if errors.Is(err, objstore.ErrUnavailable) {
			id, err = m.SaveRoots(t.Context(), root, time.Now())
		}
		noError(t, err)
		parts, err := manifest.ReadBackupParts(t.Context(), w.store, id)
		noError(t, errors.Join(err, complete.Check(testStore, parts)))
		if parts[1].Missing != missing {
			t.Errorf("the child's part is %+v", parts[1])
		}
	})
}
