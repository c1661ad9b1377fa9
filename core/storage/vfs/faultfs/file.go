package faultfs

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"syscall"
	"time"
)

var errReadOnly = errors.New("faultfs: file is open for reading only")

// file is an open file.
type file struct {
	fs       *FS
	node     *node
	name     string
	readOnly bool
}

// ReadAt implements vfs.File.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.fs.enter(OpRead, f.name); err != nil {
		return 0, err
	}
	if off >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.node.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements vfs.File. A full disk takes the bytes that still fit.
func (f *file) WriteAt(p []byte, off int64) (int, error) {
	written := 0
	err := f.change(OpWrite, func() error {
		fits := f.fs.fits(f.node, off, len(p))
		f.grow(func() { f.node.write(p[:fits], off) })
		written = fits
		if fits < len(p) {
			f.fs.faults++
			return &fs.PathError{Op: "write", Path: f.name, Err: syscall.ENOSPC}
		}
		return nil
	})
	if short, ok := err.(*shortWrite); ok {
		return f.writeShort(p, off, short)
	}
	return written, err
}

// writeShort does what a rule with Short asks for: a part, then the error.
func (f *file) writeShort(p []byte, off int64, short *shortWrite) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	n := min(short.bytes, len(p))
	f.grow(func() { f.node.write(p[:n], off) })
	return n, short.err
}

// Sync implements vfs.File.
func (f *file) Sync() error {
	return f.change(OpSync, func() error {
		f.node.sync()
		return nil
	})
}

// Truncate implements vfs.File.
func (f *file) Truncate(size int64) error {
	return f.change(OpTruncate, func() error {
		f.grow(func() { f.node.truncate(size) })
		return nil
	})
}

// Size implements vfs.File.
func (f *file) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return int64(len(f.node.data)), nil
}

// Close implements vfs.File.
func (f *file) Close() error { return nil }

func (f *file) change(op Op, do func() error) error {
	if f.readOnly {
		return errReadOnly
	}
	return f.fs.change(op, f.name, do)
}

// grow runs do and accounts for the pages that it adds or frees.
func (f *file) grow(do func()) {
	before := f.node.pages()
	do()
	f.fs.used += f.node.pages() - before
}

// node is a file's content, now and as last synced.
type node struct {
	data    []byte
	changed time.Time
	synced  []byte
	dirty   map[int64]struct{} // pages written since the last sync
}

func (n *node) pages() int64 { return roundUp(int64(len(n.data))) }

// write puts p at off and marks the pages that it touches.
func (n *node) write(p []byte, off int64) {
	if len(p) == 0 {
		return
	}
	if end := off + int64(len(p)); end > int64(len(n.data)) {
		n.data = append(n.data, make([]byte, end-int64(len(n.data)))...)
	}
	copy(n.data[off:], p)
	n.changed = time.Now()
	n.mark(off, off+int64(len(p)))
}

func (n *node) truncate(size int64) {
	old := int64(len(n.data))
	if size <= old {
		clear(n.data[size:])
		n.data = n.data[:size]
		return
	}
	n.data = append(n.data, make([]byte, size-old)...)
	n.mark(old, size)
}

func (n *node) mark(from, to int64) {
	if n.dirty == nil {
		n.dirty = make(map[int64]struct{})
	}
	for page := from / PageSize; page*PageSize < to; page++ {
		n.dirty[page] = struct{}{}
	}
}

// sync copies the dirty pages only, which keeps long workloads linear.
func (n *node) sync() {
	n.synced = resize(n.synced, len(n.data))
	for page := range n.dirty {
		from, to := pageBounds(page, len(n.data))
		copy(n.synced[from:to], n.data[from:to])
	}
	clear(n.dirty)
}

// resize cuts b or extends it with zeros.
func resize(b []byte, size int) []byte {
	if size <= len(b) {
		clear(b[size:])
		return b[:size]
	}
	return append(b, make([]byte, size-len(b))...)
}

// pageBounds returns the byte range of a page inside a file of a size.
func pageBounds(page int64, size int) (from, to int) {
	from = min(int(page*PageSize), size)
	return from, min(from+PageSize, size)
}

func roundUp(size int64) int64 { return (size + PageSize - 1) / PageSize * PageSize }

// directory is a set of entries and the changes that a crash may undo.
type directory struct {
	entries map[string]*node
	durable map[string]*node
	pending []entryChange // made since the last sync, in order
}

// entryChange is one atomic change: a removal, an addition, or both.
type entryChange struct {
	removed, added string
	node           *node
}

func newDirectory() *directory {
	return &directory{entries: make(map[string]*node), durable: make(map[string]*node)}
}

func (d *directory) apply(c entryChange) {
	c.on(d.entries)
	d.pending = append(d.pending, c)
}

func (d *directory) sync() {
	d.durable = maps.Clone(d.entries)
	d.pending = nil
}

func (c entryChange) on(entries map[string]*node) {
	if c.removed != "" {
		delete(entries, c.removed)
	}
	if c.added != "" {
		entries[c.added] = c.node
	}
}
