package quotafs_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/storage/vfs/quotafs"
)

type sized struct{ vfs.FS }

func (sized) Volume(string) (int64, error) { return 1 << 30, nil }

func TestOnlyTheDirectoryCountsTowardsItsQuota(t *testing.T) {
	const kib, quota = 1 << 10, 1 << 20
	volume := faultfs.New()
	volume.SetFree(4 * quota)
	limited := quotafs.New(sized{volume}, "/data", quota)
	write := func(files vfs.FS, name string, size int) error {
		return vfs.ReplaceFile(files, name, make([]byte, size))
	}
	expect := func(when string, want int64, err error) {
		t.Helper()
		if free, failed := limited.Free("/data"); free != want || err != nil || failed != nil {
			t.Fatalf("%s: %d bytes are free, want %d (%v)", when, free, want, errors.Join(err, failed))
		}
	}
	expect("at the start", 768*kib, errors.Join(volume.MkdirAll("/data/below"), write(volume, "/data/below/old", 256*kib)))
	expect("after a small file", 764*kib, write(limited, "/data/small", 1))
	expect("after a stranger's file", 764*kib, write(volume, "/other", 2*quota))
	expect("past the quota", 0, write(limited, "/data/large", quota))
	if err := write(limited, "/data/more", 1); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a file past the quota: got %v, want a full disk", err)
	}
	expect("after a removal", 764*kib, limited.Remove("/data/large"))
	volume.SetFree(8 * kib)
	expect("on a full volume", 8*kib, nil)
}

// sizeless is like a ramfs, or a tmpfs without a size: it reports no free space, and takes every
// file.
type sizeless struct{ vfs.FS }

func (sizeless) Free(string) (int64, error)   { return 0, nil }
func (sizeless) Volume(string) (int64, error) { return 0, nil }

func TestAVolumeWithoutASizeTakesFilesUpToTheQuota(t *testing.T) {
	const mib = 1 << 20
	limited := quotafs.New(sizeless{faultfs.New()}, "/cold", mib)
	if err := errors.Join(limited.MkdirAll("/cold"), vfs.ReplaceFile(limited, "/cold/first", make([]byte, 2*mib))); err != nil {
		t.Fatal(err)
	}
	err := vfs.ReplaceFile(limited, "/cold/second", nil)
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "/cold holds 2 MiB, and its quota is 1 MiB") {
		t.Errorf("got %v, want a full disk that names the quota", err)
	}
}
