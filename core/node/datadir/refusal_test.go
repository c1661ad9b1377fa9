package datadir

import (
	"errors"
	"path"
	"testing"
	"time"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/storage/vfs/quotafs"
)

func begunIn(t *testing.T, files vfs.FS) *Directory {
	t.Helper()
	d, err := claimIn(files, "data")
	if err == nil {
		err = errors.Join(d.Form("cluster", 3, nil), d.Begin(), files.MkdirAll(JournalPath("data")))
	}
	if err == nil {
		err = vfs.ReplaceFile(files, path.Join(JournalPath("data"), "segment"), []byte("x"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func wantRefusalAfterRestart(t *testing.T, d *Directory, disk *faultfs.FS) {
	t.Helper()
	refusal := d.Refuse(errors.New("outdated"), time.Unix(0, 0))
	disk = disk.KillClone()
	disk.SetFree(-1)
	if _, err := claimIn(disk, "data"); !errors.Is(err, ErrRefused) {
		t.Errorf("the next start returns %v, want %v; Refuse returned: %v", err, ErrRefused, refusal)
	}
}

type gibVolume struct{ vfs.FS }

func (gibVolume) Volume(string) (int64, error) { return 1 << 30, nil }

// A data directory in a tmpfs has a quota, past which an open file can grow.
func TestARefusalIsRecordedPastTheQuota(t *testing.T) {
	const quota = 1 << 20
	disk := faultfs.New()
	disk.SetFree(100 * quota)
	files := quotafs.New(gibVolume{disk}, "data", quota)
	d := begunIn(t, files)
	if err := errors.Join(d.Probe(), vfs.ReplaceFile(files, "data/grown", make([]byte, quota))); err != nil {
		t.Fatal(err)
	}
	wantRefusalAfterRestart(t, d, disk)
}

// afterRemove calls a function after each removal.
type afterRemove struct {
	vfs.FS
	do func()
}

func (a *afterRemove) Remove(name string) error {
	defer a.do()
	return a.FS.Remove(name)
}

// The watchdog still probes while the node is being fenced.
func TestARefusalIsRecordedDuringAProbe(t *testing.T) {
	disk := faultfs.New()
	files := &afterRemove{disk, func() {}}
	d := begunIn(t, files)
	_ = d.Probe()
	disk.SetFree(0)
	files.do = func() { _ = d.Probe() }
	wantRefusalAfterRestart(t, d, disk)
}
