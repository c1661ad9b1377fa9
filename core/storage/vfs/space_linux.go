package vfs

import (
	"cmp"
	"errors"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// WriteUncached implements File.
func (f file) WriteUncached(p []byte, at int64) (int, error) {
	if f.setDirect(true) != nil { // the file system has no direct I/O
		return f.WriteAt(p, at)
	}
	n, err := f.WriteAt(p, at)
	if err := f.setDirect(false); err != nil {
		return n, err
	}
	if errors.Is(err, unix.EINVAL) { // not aligned as this device requires
		return f.WriteAt(p, at)
	}
	return n, err
}

func (f file) setDirect(on bool) error {
	return f.control("fcntl", func(fd uintptr) error {
		flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
		if err != nil {
			return err
		}
		flags &^= unix.O_DIRECT
		if on {
			flags |= unix.O_DIRECT
		}
		_, err = unix.FcntlInt(fd, unix.F_SETFL, flags)
		return err
	})
}

// Allocate implements File.
func (f file) Allocate(size int64) error {
	return f.system.retry(func() error {
		return f.control("fallocate", func(fd uintptr) error { return unix.Fallocate(int(fd), 0, 0, size) })
	})
}

// Exclusive implements File. Linux grants a write lease only on a file that has no other open file
// description. An open during the lease would send SIGIO, which Go ignores.
func (f file) Exclusive() bool {
	err := f.control("fcntl", func(fd uintptr) error {
		_, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_WRLCK)
		if err == nil {
			_, err = unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_UNLCK)
		}
		return err
	})
	return err == nil
}

// control makes a system call with the file's descriptor.
func (f file) control(op string, call func(fd uintptr) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := conn.Control(func(fd uintptr) { err = call(fd) })
	if err = cmp.Or(closed, err); err != nil {
		return &os.PathError{Op: op, Path: f.Name(), Err: err}
	}
	return nil
}

// MemoryVolume returns the size of the file system that holds a directory, or would hold it, if its
// files are in memory. Otherwise it returns 0.
func (o OS) MemoryVolume(dir string) (bytes int64) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	if parent := filepath.Dir(dir); errors.Is(err, unix.ENOENT) && parent != dir {
		return o.MemoryVolume(parent)
	}
	if kind := uint32(s.Type); err != nil || kind != unix.TMPFS_MAGIC && kind != unix.RAMFS_MAGIC {
		return 0
	}
	return cmp.Or(int64(s.Blocks)*int64(s.Bsize), math.MaxInt64) // it may have no limit
}
