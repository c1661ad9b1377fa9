package dirstore_test

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// wantUnavailable reads an object in every way.
func wantUnavailable(t *testing.T, b *dirstore.Store, key string) {
	t.Helper()
	_, get := b.Get(t.Context(), key, make([]byte, 1), 0)
	_, stat := b.Stat(t.Context(), key)
	_, _, read := b.Read(t.Context(), key, 10)
	_, _, _, aged := b.ReadAged(t.Context(), key, 10)
	var list error
	for _, list = range b.List(t.Context(), "") {
	}
	for call, err := range map[string]error{"get": get, "stat": stat, "read": read, "aged": aged, "list": list} {
		if !errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("%s: %v", call, err)
		}
	}
}

// failing is a disk on which no file can be opened or examined while err is set.
type failing struct {
	vfs.FS
	err error
}

func (f *failing) Open(name string) (vfs.File, error) {
	if f.err != nil {
		return nil, f.err
	}
	return f.FS.Open(name)
}

func (f *failing) Stat(name string) (int64, error) {
	size, err := f.FS.Stat(name)
	return size, cmp.Or(f.err, err)
}

func TestAFailingDiskIsUnavailable(t *testing.T) {
	for _, cause := range []error{syscall.EMFILE, syscall.EIO} {
		disk := &failing{FS: faultfs.New()}
		b := open(t, dirstore.Options{FS: disk, Dir: "cold"})
		mustPut(t, b, "g1/a.x", "kept")
		disk.err = cause
		wantUnavailable(t, b, "g1/a.x")
	}
}

// The directory of an unmounted volume is missing, or an empty mount point.
func TestAnUnmountedStoreIsUnavailable(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cold")
	writer := open(t, dirstore.Options{FS: vfs.OS{}, Dir: dir})
	mustPut(t, writer, "g1/a.x", "kept")
	reader := open(t, dirstore.Options{FS: vfs.OS{}, Dir: dir, Reading: true})
	for _, change := range []func() error{
		func() error { return os.Rename(dir, dir+".away") },
		func() error { return os.Mkdir(dir, 0o700) },
	} {
		if err := change(); err != nil {
			t.Fatal(err)
		}
		wantUnavailable(t, writer, "g1/a.x")
		wantUnavailable(t, reader, "g1/a.x")
		if err := writer.Put(t.Context(), "g1/b.x"); !errors.Is(err, objstore.ErrUnavailable) {
			t.Errorf("put: %v", err)
		}
	}
	if err := errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)); err != nil {
		t.Fatal(err)
	}
	if got := content(t, writer, "g1/a.x") + content(t, writer, "g1/b.x"); got != "kept" {
		t.Errorf("mounted again: %q", got)
	}
}

// An object in the mount point would be hidden by the next mount, and make all others look missing
// until then.
func TestAnUnmountedStoreRefusesChanges(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cold")
	b := open(t, dirstore.Options{FS: vfs.OS{}, Dir: dir})
	mustPut(t, b, "g1/a.x", "kept")
	if err := errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := b.Delete(t.Context(), "g1/a.x"); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("delete: %v", err)
	}
	if err := b.Put(t.Context(), "g2/b.x"); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("put in a new directory: %v", err)
	}
	wantUnavailable(t, b, "g1/a.x")
}
