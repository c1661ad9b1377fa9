package vfs

import (
	"fmt"
	"io"
	"os"
	"time"
)

// OS is the operating system's file system.
type OS struct{}

var _ FS = OS{}

// Create implements FS.
func (OS) Create(name string) (File, error) {
	return open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

// Open implements FS.
func (OS) Open(name string) (File, error) { return open(name, os.O_RDONLY) }

// OpenReadWrite implements FS.
func (OS) OpenReadWrite(name string) (File, error) { return open(name, os.O_RDWR) }

// Remove implements FS.
func (OS) Remove(name string) error { return retry(func() error { return os.Remove(name) }) }

// Rename implements FS.
func (OS) Rename(from, to string) error {
	return retry(func() error { return os.Rename(from, to) })
}

// MkdirAll implements FS.
func (OS) MkdirAll(dir string) error {
	return retry(func() error { return os.MkdirAll(dir, 0o750) })
}

// List implements FS.
func (OS) List(dir string) ([]string, error) {
	entries, err := retryFor(func() ([]os.DirEntry, error) { return os.ReadDir(dir) })
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// Stat implements FS.
func (OS) Stat(name string) (int64, error) {
	info, err := retryFor(func() (os.FileInfo, error) { return os.Stat(name) })
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Age implements FS.
func (OS) Age(name string) (time.Duration, error) {
	info, err := retryFor(func() (os.FileInfo, error) { return os.Stat(name) })
	if err != nil {
		return 0, err
	}
	return max(0, time.Since(info.ModTime())), nil
}

// SyncDir implements FS.
func (OS) SyncDir(dir string) error {
	d, err := openFile(dir, os.O_RDONLY)
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		d.Close()
		return err
	}
	return d.Close()
}

// Lock implements FS.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := openFile(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := flock(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	return lock{f}, nil
}

// file adds to an *os.File what File asks for beyond it.
type file struct{ *os.File }

func openFile(name string, flag int) (*os.File, error) {
	return retryFor(func() (*os.File, error) { return os.OpenFile(name, flag, 0o640) })
}

func open(name string, flag int) (File, error) {
	f, err := openFile(name, flag)
	if err != nil {
		return nil, err
	}
	return file{f}, nil
}

// WriteAt implements File. What was written of it is written once more after a shortage.
func (f file) WriteAt(p []byte, at int64) (int, error) {
	return retryFor(func() (int, error) { return f.File.WriteAt(p, at) })
}

// Sync implements File.
func (f file) Sync() error { return datasync(f.File) }

// Size implements File.
func (f file) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
