package sim

import (
	"bytes"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// The bytes of a sync that a fault has failed are not written by the next one, and leave the cache
// sooner, later or never.
func TestAFailingDiskLosesPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := bytes.Repeat([]byte{1}, 3*faultfs.PageSize)
		has := func(files vfs.FS) bool {
			got, err := vfs.ReadFile(files, "a", int64(len(content)))
			if err != nil {
				t.Fatal(err)
			}
			return bytes.Equal(got, content)
		}
		cached := map[[2]bool]bool{} // for this process and for the next
		for range 50 {
			var fault error
			d := newDisk(faultfs.New(), func() time.Duration { return time.Millisecond }, func(access, string) error { return fault })
			f, err := d.Create("a")
			if err == nil {
				_, err = f.WriteAt(content, 0)
			}
			fault = syscall.EIO
			if err != nil || f.Sync() == nil {
				t.Fatalf("the write must succeed, and the sync fail: %v", err)
			}
			fault = nil
			if err := errors.Join(f.Sync(), d.SyncDir(".")); err != nil {
				t.Fatal(err)
			}
			if has(d.CrashClone(seeded(1, "crash"))) {
				t.Fatal("the second sync has written the pages")
			}
			cached[[2]bool{has(d), has(d.KillClone())}] = true
		}
		if len(cached) != 3 {
			t.Errorf("whether this process and the next can read the pages: %v", cached)
		}
	})
}
