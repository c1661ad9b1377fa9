package stores

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/placement"
	"ursula/control/stores/moving"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// A store that is forgotten because it is empty must stay so: nothing would purge its objects, and
// a return to it is refused.
func TestAForgottenDirectoryStaysEmpty(t *testing.T) {
	const key = "g00000/0000000100000001.cold"
	for url, dir := range map[string]string{"": "/data/" + LocalDir, "dir:/other": "/other"} {
		open := func(files vfs.FS) *dirstore.Store {
			store, err := dirstore.Open(dirstore.Options{FS: files, Dir: dir})
			if err != nil {
				t.Fatal(err)
			}
			return store
		}
		files, from := faultfs.New(), objstore.Location{URL: url}
		former := open(files)
		history, err := OpenHistory(files, "/data/"+HistoryFile)
		if err != nil {
			t.Fatal(err)
		}
		m := &Manager{History: history}
		m.options = Options{FS: files, Data: "/data"}
		if err := errors.Join(
			files.MkdirAll("/data"), history.Use(from, time.Now()),
			former.Put(t.Context(), key, []byte("garbage")), former.Delete(t.Context(), key),
			history.Use(objstore.Location{URL: "s3://bucket/new"}, time.Now()),
			m.retire(t.Context(), &migration{Store: moving.New(moving.Options{}), from: from, objects: former}),
		); err != nil || history.Knows(url) {
			t.Fatalf("%s is still known: %v", from, err)
		}
		for seed := range uint64(20) {
			if used, err := holdsData(t.Context(), open(files.CrashClone(rand.New(rand.NewPCG(seed, 0))))); used || err != nil {
				t.Fatalf("%s has objects after power loss %d (%v)", from, seed, err)
			}
		}
	}
}

func TestACompletedMigrationIsRecordedWhenTheDiskWorksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, from := faultfs.New(), objstore.Location{URL: "dir:/other"}
		m := &Manager{History: history(t, disk)}
		m.options = Options{FS: disk, Log: slog.New(slog.DiscardHandler)}
		former, err := dirstore.Open(dirstore.Options{FS: disk, Dir: "/other"})
		if err == nil {
			err = former.Put(t.Context(), "g00000/0000000100000001.cold", []byte("copied"))
		}
		if err != nil {
			t.Fatal(err)
		}
		use(t, m.History, from.URL)
		use(t, m.History, "s3://bucket/new")
		disk.Inject(faultfs.Rule{Op: faultfs.OpRename, Nth: 1, Err: errors.New("full")})
		m.retireEventually(t.Context(), &migration{Store: moving.New(moving.Options{}), from: from, objects: former})
		if kept := m.History.Kept(); len(kept) != 1 || kept[0].Location != from {
			t.Errorf("stores that can be purged: %v", kept)
		}
	})
}

// A member that has left a store may still read there, for groups of which this node has no
// replica.
func TestAPurgeWaitsForEveryMembersMigration(t *testing.T) {
	from, to := objstore.Location{URL: "s3://bucket/old"}, objstore.Location{URL: "s3://bucket/new"}
	other := placement.MemberStatus{ID: "4", Reachable: true, Cold: placement.Cold{Store: to.URL, Moving: true}}
	m := New(Options{Store: to, Log: slog.New(slog.DiscardHandler)})
	m.Join(Cluster{Self: "1", Status: func() placement.Status { return placement.Status{Members: []placement.MemberStatus{other}} }})
	m.History = history(t, faultfs.New())
	use(t, m.History, from.URL)
	use(t, m.History, to.URL)
	if err := m.History.Keep(Kept{Location: from}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.purgeable(from.Name()); !errors.Is(err, moving.ErrNeeded) {
		t.Errorf("while a member copies: %v", err)
	}
	if m.moveOptions(from, nil, nil).Needed() {
		t.Error("the migrations of two members would wait for each other")
	}
	other.Cold.Moving = false
	if _, err := m.purgeable(from.Name()); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

func TestAPurgeSparesTheOnlyWholeCopyOfABackup(t *testing.T) {
	t.Run("copied", func(t *testing.T) { checkPurgeWithBackup(t, true) })
	t.Run("taken later", func(t *testing.T) { checkPurgeWithBackup(t, false) })
}

func checkPurgeWithBackup(t *testing.T, copied bool) {
	ctx, former, present := t.Context(), openDirectory(t), openDirectory(t)
	id, part := manifest.BackupID{Name: "b", Request: "r"}, &manifest.BackupPart{To: 1, Root: manifest.Root{Metadata: 1}}
	key := part.Root.Keys()[0]
	err := manifest.WriteBackup(ctx, present, id, part)
	if err == nil && copied {
		err = manifest.WriteBackup(ctx, former, id, part)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		gets objstore.Store
		want error
	}{{openDirectory(t), nil}, {former, moving.ErrNeeded}, {present, nil}} {
		if err := step.gets.Put(ctx, key, []byte("metadata")); err != nil {
			t.Fatal(err)
		}
		if err := checkBackups(ctx, former, present, present); !errors.Is(err, step.want) {
			t.Errorf("%v, want %v", err, step.want)
		}
	}
	if err := present.Put(ctx, key); err != nil {
		t.Fatal(err)
	}
	err = checkBackups(ctx, former, present, present)
	if !errors.Is(err, moving.ErrNeeded) || !strings.HasSuffix(err.Error(), "b is damaged in the current store: run ursula ctl cold repair first") {
		t.Errorf("with a damaged object: %v", err)
	}
	if err := errors.Join(present.Put(ctx, key, []byte("metadata")), present.Put(ctx, manifest.BackupKey(id, 0))); err != nil {
		t.Fatal(err)
	}
	if err := checkBackups(ctx, former, present, present); !errors.Is(err, moving.ErrNeeded) {
		t.Errorf("with an emptied part: %v", err)
	}
}
