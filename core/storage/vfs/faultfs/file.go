package faultfs

import (
	"errors"
	"io"
	"io/fs"
	"syscall"
)

// File is an open file. Every vfs.File of an FS has this type.
type File struct {
	fs       *FS
	node     *node
	name     string
	writable bool
	closed   bool
	reported int // how many of the node's failed syncs it knows of
}

func (m *FS) openNode(n *node, name string, writable bool) (*File, error) {
	if n.dir != nil && writable {
		return nil, failed(OpOpen, name, syscall.EISDIR)
	}
	n.opened++
	return &File{fs: m, node: n, name: name, writable: writable, reported: n.failedSyncs}, nil
}

// usable validates an operation and its offset or size against the file's state.
func (f *File) usable(op Op, offset int64) (err error) {
	switch {
	case f.closed:
		err = fs.ErrClosed
	case offset < 0, op == OpTruncate && !f.writable:
		err = syscall.EINVAL
	case op == OpWrite && !f.writable:
		err = syscall.EBADF
	case op == OpRead && f.node.dir != nil:
		err = syscall.EISDIR
	}
	return failed(op, f.name, err)
}

// ReadAt implements vfs.File.
func (f *File) ReadAt(p []byte, off int64) (n int, err error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.fs.enter(OpRead, f.name); err != nil {
		return 0, err
	}
	if err := f.usable(OpRead, off); err != nil {
		return 0, err
	}
	if off < f.node.data.size {
		n = f.node.data.read(p, off)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements vfs.File. A full disk takes the bytes that still fit.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.fill(off, int64(len(p)), func(n int64) { f.node.write(p[:n], off) })
	return int(n), err
}

// WriteUncached implements vfs.File. The device has a cache too, so it is no more durable than
// WriteAt.
func (f *File) WriteUncached(p []byte, off int64) (int, error) { return f.WriteAt(p, off) }

// Allocate implements vfs.File. It counts as an OpWrite, and like one it may succeed in part.
func (f *File) Allocate(size int64) error {
	_, err := f.fill(0, size, func(n int64) { f.node.allocate(0, n) })
	return err
}

// fill calls do with the number of bytes of a range that the rules and the free space allow, and
// returns that number.
func (f *File) fill(off, length int64, do func(n int64)) (n int64, err error) {
	upTo := func(limit int64) error {
		if err := f.usable(OpWrite, off); err != nil {
			return err
		}
		n = f.node.fits(off, limit, f.fs.freeBytes())
		f.fs.account(f.node, func() { do(n) })
		if n < limit {
			f.fs.faults++
			return failed(OpWrite, f.name, syscall.ENOSPC)
		}
		return nil
	}
	err = f.fs.change(OpWrite, f.name, func() error { return upTo(length) })
	if short, ok := errors.AsType[*partial](err); ok {
		f.fs.mu.Lock()
		defer f.fs.mu.Unlock()
		_ = upTo(min(int64(short.bytes), length)) // the rule's error comes first
		err = short.err
	}
	return n, err
}

// Sync implements vfs.File.
func (f *File) Sync() error {
	err := f.fs.change(OpSync, f.name, func() error {
		if err := f.usable(OpSync, 0); err != nil {
			return err
		}
		f.node.sync()
		if f.reported != f.node.failedSyncs {
			f.reported = f.node.failedSyncs
			return failed(OpSync, f.name, syscall.EIO)
		}
		return nil
	})
	if short, ok := errors.AsType[*partial](err); ok {
		f.FailSync(short.bytes)
		return short.err
	}
	return err
}

// FailSync has the effect of a Sync that fails after it has written so many bytes of the dirty
// pages. It is for a wrapper that injects errors of its own.
func (f *File) FailSync(written int) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.node.failSync(int64(written))
	f.reported = f.node.failedSyncs
}

// Truncate implements vfs.File.
func (f *File) Truncate(size int64) error {
	return f.fs.change(OpTruncate, f.name, func() error {
		err := f.usable(OpTruncate, size)
		if err == nil {
			f.fs.account(f.node, func() { f.node.truncate(size) })
		}
		return err
	})
}

// Size implements vfs.File.
func (f *File) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable("stat", 0); err != nil {
		return 0, err
	}
	return f.node.data.size, nil
}

// Unlinked implements vfs.File.
func (f *File) Unlinked() bool {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return !f.closed && f.node.unlinked
}

// Exclusive implements vfs.File.
func (f *File) Exclusive() bool {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return !f.closed && f.node.dir == nil && f.node.opened == 1
}

// Close implements vfs.File.
func (f *File) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	err := f.usable("close", 0)
	if err == nil {
		f.close()
	}
	return err
}

func (f *File) close() {
	f.closed = true
	if f.node.lockedBy == f {
		f.node.lockedBy = nil
	}
	f.fs.account(f.node, func() { f.node.opened-- })
}
