package userfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"

	"ursula/core/storage/vfs"
)

func addByte(old []byte) ([]byte, error) { return append(old, 'x'), nil }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The file does not exist at first, and half of the updates reach it through a link.
func TestConcurrentUpdatesAreAllKept(t *testing.T) {
	dir := t.TempDir()
	paths := []string{filepath.Join(dir, "link"), filepath.Join(dir, "file")}
	must(t, os.Symlink("file", paths[0]))
	const updates = 16
	var all sync.WaitGroup
	for i := range updates {
		all.Go(func() {
			if err := (File{Path: paths[i%2], Perm: 0o600}).Update(t.Context(), addByte); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	content, _ := os.ReadFile(paths[1])
	entries, _ := os.ReadDir(dir)
	if _, err := os.Readlink(paths[0]); err != nil || len(content) != updates || len(entries) != 2 {
		t.Errorf("content %q, directory %v, link: %v", content, entries, err)
	}
}

func TestAccessIsKeptUnlessTheFileIsSecret(t *testing.T) {
	for secret, want := range map[bool]fs.FileMode{false: 0o644, true: 0o600} {
		path, owner := filepath.Join(t.TempDir(), "file"), os.Getuid()
		if owner == 0 {
			owner = 12345
		}
		must(t, errors.Join(os.WriteFile(path, []byte("old"), 0o600), os.Chmod(path, 0o644), os.Chown(path, owner, -1)))
		before, _ := os.Stat(path)
		must(t, File{Path: path, Perm: 0o600, Secret: secret}.Write(t.Context(), nil))
		after, _ := os.Stat(path)
		if after.Mode() != want || int(after.Sys().(*syscall.Stat_t).Uid) != owner || after.Size() != 0 || os.SameFile(before, after) {
			t.Errorf("secret %t: %+v", secret, after)
		}
	}
}

func TestRootWritesForTheOwnerOfTheDirectory(t *testing.T) {
	if os.Geteuid() != 0 || runtime.GOOS != "linux" {
		t.Skip("needs root on Linux")
	}
	const service = 12345
	dir, ofRoot := t.TempDir(), filepath.Join(t.TempDir(), "file")
	path, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	must(t, errors.Join(os.Chown(dir, service, -1), os.WriteFile(ofRoot, nil, 0o600), os.Symlink(ofRoot, link), os.Lchown(link, service, -1)))
	must(t, File{Path: path, Perm: 0o600, Secret: true}.Update(t.Context(), addByte))
	if info, _ := os.Stat(path); info.Sys().(*syscall.Stat_t).Uid != service {
		t.Errorf("the new file: %+v", info.Sys())
	}
	if err := (File{Path: link}).Update(t.Context(), addByte); !errors.Is(err, vfs.ErrForeignLink) {
		t.Errorf("through the owner's link: %v", err)
	}
}

func TestARefusedEditCreatesNoFile(t *testing.T) {
	path, refused := filepath.Join(t.TempDir(), "file"), errors.New("refused")
	err := File{Path: path, Perm: 0o600}.Update(t.Context(), func([]byte) ([]byte, error) { return nil, refused })
	if _, missing := os.Stat(path); err != refused || missing == nil {
		t.Errorf("%v; stat: %v", err, missing)
	}
}

func TestTheWaitForALockCanBeInterrupted(t *testing.T) {
	f := File{Path: filepath.Join(t.TempDir(), "file"), Perm: 0o600}
	locked, _, err := f.lock(t.Context())
	must(t, err)
	defer locked.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := f.Update(ctx, addByte); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestAPipeIsWrittenTo(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer pipe.Close()
	must(t, File{Path: path}.Update(t.Context(), addByte))
	got := make([]byte, 2)
	if n, err := pipe.Read(got); string(got[:n]) != "x" {
		t.Errorf("read %q, %v", got[:n], err)
	}
}
