package vfs

import (
	"fmt"
	"io"
	"os"
	"time"
)

// OS is the operating system's file system. For root, it follows the rules of OpenFile.
type OS struct {
	// RetryTimeout is how long an operation is retried while the system lacks a resource, such as a
	// file descriptor; 0: a second. A longer time suits a server, where closing connections free
	// descriptors, but not a short-lived command.
	RetryTimeout time.Duration
}

var _ FS = OS{}

// Create implements FS.
func (o OS) Create(name string) (File, error) {
	return o.open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

// Open implements FS.
func (o OS) Open(name string) (File, error) { return o.open(name, os.O_RDONLY) }

// OpenReadWrite implements FS.
func (o OS) OpenReadWrite(name string) (File, error) { return o.open(name, os.O_RDWR) }

// Remove implements FS.
func (o OS) Remove(name string) error {
	return o.retry(func() error { return writerFor(name).remove(name) })
}

// Rename implements FS.
func (o OS) Rename(from, to string) error {
	return o.retry(func() error { return writerFor(from, to).rename(from, to) })
}

// MkdirAll implements FS.
func (o OS) MkdirAll(dir string) error {
	return o.retry(func() error { return MkdirAll(dir, 0o750) })
}

// LostAndFound is the directory that mkfs creates at the root of a volume. It belongs to the file
// system, and usually only root may read it.
const LostAndFound = "lost+found"

// List implements FS.
func (o OS) List(dir string) ([]string, error) {
	entries, err := retryFor(o, func() ([]os.DirEntry, error) { return os.ReadDir(dir) })
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		if e.Name() != LostAndFound {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Stat implements FS.
func (o OS) Stat(name string) (int64, error) {
	info, err := retryFor(o, func() (os.FileInfo, error) { return os.Stat(name) })
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Age implements FS.
func (o OS) Age(name string) (time.Duration, error) {
	info, err := retryFor(o, func() (os.FileInfo, error) { return os.Stat(name) })
	if err != nil {
		return 0, err
	}
	return max(0, time.Since(info.ModTime())), nil
}

// SyncDir implements FS.
func (o OS) SyncDir(dir string) error {
	d, err := o.openFile(dir, os.O_RDONLY)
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
func (o OS) Lock(name string) (io.Closer, error) {
	f, err := o.openFile(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := flock(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	return lock{f}, nil
}

// file implements File.
type file struct {
	*os.File
	system OS
}

func (o OS) openFile(name string, flag int) (*os.File, error) {
	return retryFor(o, func() (*os.File, error) { return OpenFile(name, flag, 0o640) })
}

func (o OS) open(name string, flag int) (File, error) {
	f, err := o.openFile(name, flag)
	if err != nil {
		return nil, err
	}
	return file{f, o}, nil
}

// WriteAt implements File. A retry writes all of p again.
func (f file) WriteAt(p []byte, at int64) (int, error) {
	return retryFor(f.system, func() (int, error) { return f.File.WriteAt(p, at) })
}

// Sync implements File.
func (f file) Sync() error { return quotaAsFull(datasync(f.File)) }

// Size implements File.
func (f file) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
