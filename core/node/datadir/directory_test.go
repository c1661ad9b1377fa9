package datadir

import (
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"ursula/core/node/setup"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

func claimIn(files vfs.FS, dir string) (*Directory, error) {
	return Claim(Options{FS: files, Dir: dir, NodeID: "a", Engine: setup.RaftWAL})
}

// unsyncable has one directory that cannot be synced, and lists those that were.
type unsyncable struct {
	vfs.FS
	dir    string
	err    error
	synced []string
}

func (u *unsyncable) SyncDir(dir string) error {
	if dir == u.dir {
		return u.err
	}
	u.synced = append(u.synced, dir)
	return u.FS.SyncDir(dir)
}

// A parent of mode 0711 cannot be opened for a sync. One that fails otherwise stops the start.
func TestParentsAreSyncedIfTheyCanBe(t *testing.T) {
	for refusal, want := range map[error]error{syscall.EACCES: nil, syscall.EROFS: nil, syscall.EINVAL: nil, syscall.EIO: syscall.EIO} {
		files := &unsyncable{FS: faultfs.New(), dir: "/a/b", err: refusal}
		d, err := claimIn(files, "/a/b/data")
		if err == nil {
			err = d.Begin()
		}
		if !errors.Is(err, want) || err == nil && !slices.Contains(files.synced, "/a") {
			t.Errorf("%v: %v; synced %v", refusal, err, files.synced)
		}
	}
}

// The next process reads what a failed write has left, and so does not write it again.
func TestWhatAClaimFindsIsDurable(t *testing.T) {
	files := faultfs.New()
	d, err := claimIn(files, "data")
	if err != nil {
		t.Fatal(err)
	}
	files.Inject(faultfs.Rule{Op: faultfs.OpSyncDir, Err: syscall.EIO})
	if d.Form("cluster", 3, nil) == nil {
		t.Fatal("the write did not fail")
	}
	files = files.KillClone()
	if d, err = claimIn(files, "data"); err != nil || !d.Formed() {
		t.Fatalf("the next process: %v", err)
	}
	for seed := range uint64(20) {
		if id, err := Inspect(files.CrashClone(rand.New(rand.NewPCG(seed, 0))), "data"); err != nil || id.Cluster != "cluster" {
			t.Fatalf("a power failure leaves %+v, %v", id, err)
		}
	}
}

// unreadableMarker fails the lookup of the file that marks an interrupted restore.
type unreadableMarker struct{ vfs.FS }

func (u unreadableMarker) Stat(name string) (int64, error) {
	if name == "/data/"+seedingFile {
		return 0, syscall.EIO
	}
	return u.FS.Stat(name)
}

// The advice to repeat a restore would cost a healthy directory its newer data.
func TestAnIOErrorIsNotAnInterruptedRestore(t *testing.T) {
	if _, err := claimIn(unreadableMarker{faultfs.New()}, "/data"); !errors.Is(err, syscall.EIO) || errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want only the I/O error", err)
	}
}

func TestARefusalIsRecordedOnAFullDisk(t *testing.T) {
	for _, free := range []int64{0, faultfs.PageSize, 2 * faultfs.PageSize} {
		files := faultfs.New()
		d, err := claimIn(files, "data")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.Form("cluster", 3, nil), d.Begin(), d.Probe()); err != nil {
			t.Fatal(err)
		}
		files.SetFree(free)
		if err := d.Refuse(errors.New("outdated"), time.Unix(0, 0)); !errors.Is(err, ErrRefused) || errors.Is(err, syscall.ENOSPC) {
			t.Errorf("with %d bytes free, Refuse returns %v", free, err)
		}
		files = files.CrashClone(rand.New(rand.NewPCG(1, 0)))
		files.SetFree(-1)
		if _, err := claimIn(files, "data"); !errors.Is(err, ErrRefused) {
			t.Errorf("with %d bytes free, the next start returns %v, want %v", free, err, ErrRefused)
		}
	}
}
