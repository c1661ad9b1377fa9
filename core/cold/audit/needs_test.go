package audit

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// archivedBackups is a store whose backups cannot be read.
type archivedBackups struct {
	objstore.Conditional
	reads atomic.Int64
}

func (s *archivedBackups) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if strings.HasPrefix(key, manifest.BackupsPrefix) {
		s.reads.Add(1)
		return nil, "", objstore.ErrArchived
	}
	return s.Conditional.Read(ctx, key, limit)
}

// family is group 0, which has a backup, and group 1, which was split from it.
type family struct {
	*leader
	child *leader
}

type backedUp struct{ *leader }

func (backedUp) Backups() []cold.BackupNote {
	return []cold.BackupNote{{Name: "old", Request: "r", To: 1}}
}

type secondGroup struct{ *leader }

func (secondGroup) ID() uint32 { return 1 }

func (g secondGroup) Refers(object uint64) bool {
	return g.leader.Refers(coldobject.Of(1, object).In(0))
}

func (g secondGroup) Damage() []cold.DamageNote { return nil }

func (f family) Replicas() []Replica { return []Replica{backedUp{f.leader}, secondGroup{f.child}} }

func (f family) Commit(ctx context.Context, group uint32, c *stream.Command) error {
	return []*leader{f.leader, f.child}[group].Commit(ctx, group, c)
}

func auditedWithArchivedBackup(t *testing.T, f family) (*Auditor, *archivedBackups) {
	t.Helper()
	dir, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
	must(t, err)
	a, store := new(Auditor), &archivedBackups{Conditional: dir}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		a.Run(ctx, Options{Groups: f, Objects: store, Roots: store, Commit: f.Commit, Every: every, Log: slog.New(slog.DiscardHandler)})
	})
	t.Cleanup(func() { stop(); running.Wait(); dir.Close() })
	return a, store
}

func TestAnUnreadableBackupHidesNoLossOfAnotherGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := coldobject.ID{Object: 1}
		f := family{new(leader), &leader{needed: []coldobject.ID{id}}}
		a, _ := auditedWithArchivedBackup(t, f)
		a.NotFound(id.Key())
		requireLost(t, a, 3*checkEvery, id.Key())
		if notes := f.child.listed(); len(notes) != 1 {
			t.Errorf("the group that needs the object lists %+v", notes)
		}
	})
}

func TestAnUnreadableBackupHidesNoLossOfACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, store := auditedWithArchivedBackup(t, family{new(leader), new(leader)})
		metadata := coldobject.ID{Object: 2}
		w := manifest.NewWriter(store, manifest.StoreIdentity{Store: "s", Epoch: 1}, 0)
		_, err := w.Claim(t.Context(), 1)
		must(t, err)
		must(t, w.Write(t.Context(), manifest.Root{Applied: 1, Metadata: metadata.Object}))
		a.NotFound(metadata.PrivateKey())
		requireLost(t, a, 3*checkEvery, metadata.PrivateKey())
	})
}

func TestAnUnreadableBackupKeepsOnlyNotesOfLostObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := family{new(leader), new(leader)}
		a, store := auditedWithArchivedBackup(t, f)
		repaired, lost := coldobject.ID{Object: 1}.Key(), coldobject.ID{Object: 2}.Key()
		must(t, store.Put(t.Context(), repaired, []byte("x")))
		for _, key := range []string{repaired, lost} {
			must(t, f.Commit(t.Context(), 0, cold.DamageNote{Key: key}.Add()))
		}
		requireLost(t, a, every+checkEvery, lost)
	})
}

func TestARecheckAsksForAnUnreadableBackupABoundedNumberOfTimes(t *testing.T) {
	for _, notes := range []uint64{50, 200} {
		synctest.Test(t, func(t *testing.T) {
			f := family{new(leader), new(leader)}
			_, store := auditedWithArchivedBackup(t, f)
			for i := range notes {
				must(t, f.Commit(t.Context(), 0, cold.DamageNote{Key: coldobject.Of(0, i+1).Key()}.Add()))
			}
			time.Sleep(every + checkEvery)
			if reads := store.reads.Load(); reads > batch+1 {
				t.Errorf("%d notes cause %d reads of the backup", notes, reads)
			}
		})
	}
}
