package vfs_test

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"ursula/core/storage/vfs"
)

func TestOSWriteUncachedTakesAnyAlignment(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f")
	f, err := vfs.OS{}.Create(name)
	must(t, err)
	defer f.Close()
	want := make([]byte, 64<<10)
	for i, c := range []struct{ address, length, at int }{{0, len(want), 0}, {1, 4096, 0}, {0, 1000, 4096}, {0, 4096, 9}, {0, 4096, 0}} {
		p := bytes.Repeat([]byte{byte(i + 1)}, len(want))[c.address:][:c.length]
		if n, err := f.WriteUncached(p, int64(c.at)); n != len(p) || err != nil {
			t.Fatalf("%+v: wrote %d bytes: %v", c, n, err)
		}
		copy(want[c.at:], p)
		_, err = f.WriteAt([]byte("cached"), 3)
		must(t, err)
		copy(want[3:], "cached")
		if got, err := vfs.ReadFile(vfs.OS{}, name, 1<<20); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%+v: read other bytes than were written: %v", c, err)
		}
	}
}

func TestOSAllocatedFileReadsAsZeros(t *testing.T) {
	const size = 100_008
	name := filepath.Join(t.TempDir(), "f")
	f, err := vfs.OS{}.Create(name)
	must(t, err)
	defer f.Close()
	if err = f.Allocate(size); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	must(t, err)
	if got, err := vfs.ReadFile(vfs.OS{}, name, size); err != nil || !bytes.Equal(got, make([]byte, size)) {
		t.Errorf("read %d bytes, want %d zeros: %v", len(got), size, err)
	}
}
