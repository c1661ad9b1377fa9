package faultfs

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"ursula/core/storage/vfs"
)

// maxName is the length of the longest name in a directory.
const maxName = 255

// Create implements vfs.FS.
func (m *FS) Create(name string) (vfs.File, error) {
	var f *File
	err := m.change(OpCreate, name, func() (err error) {
		if f, err = m.openOrCreate(name); err == nil {
			m.account(f.node, func() { f.node.truncate(0) })
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (m *FS) openOrCreate(name string) (*File, error) {
	at, err := m.resolve(name)
	if err == nil && at.node == nil {
		at.node = &node{id: rand.Uint64(), changed: time.Now()}
		err = m.link(at, "", at.node)
	}
	if err != nil {
		return nil, failed(OpCreate, name, err)
	}
	return m.openNode(at.node, name, true)
}

// Open implements vfs.FS.
func (m *FS) Open(name string) (vfs.File, error) { return m.open(name, false) }

// OpenReadWrite implements vfs.FS.
func (m *FS) OpenReadWrite(name string) (vfs.File, error) { return m.open(name, true) }

func (m *FS) open(name string, writable bool) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.enter(OpOpen, name); err != nil {
		return nil, err
	}
	at, err := m.lookup(OpOpen, name)
	if err != nil {
		return nil, err
	}
	f, err := m.openNode(at.node, name, writable)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Lock implements vfs.FS. The lock belongs to the file, not to its name. A crash releases all
// locks.
func (m *FS) Lock(name string) (io.Closer, error) {
	var f *File
	take := func() (err error) {
		if f, err = m.openOrCreate(name); err != nil {
			return err
		}
		if f.node.lockedBy != nil {
			f.close()
			return fmt.Errorf("lock %s: %w", name, vfs.ErrLocked)
		}
		f.node.lockedBy = f
		return nil
	}
	m.mu.Lock()
	_, err := m.lookup(OpOpen, name)
	if err == nil {
		err = take()
	}
	m.mu.Unlock()
	if errors.Is(err, syscall.ENOENT) {
		err = m.change(OpCreate, name, take)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// MkdirAll implements vfs.FS.
func (m *FS) MkdirAll(dir string) error {
	if dir == "" {
		return failed(OpMkdir, dir, syscall.ENOENT)
	}
	dir = path.Clean(dir)
	m.mu.Lock()
	_, err := m.lookupDir(OpMkdir, dir)
	m.mu.Unlock()
	if !errors.Is(err, syscall.ENOENT) {
		return err
	}
	if err := m.MkdirAll(path.Dir(dir)); err != nil {
		return err
	}
	return m.change(OpMkdir, dir, func() error {
		at, err := m.resolve(dir)
		if err == nil && at.node == nil {
			err = m.link(at, "", newDirectory())
		}
		return failed(OpMkdir, dir, err)
	})
}

// Remove implements vfs.FS.
func (m *FS) Remove(name string) error {
	return m.change(OpRemove, name, func() error {
		at, err := m.lookup(OpRemove, name)
		switch {
		case err != nil:
			return err
		case at.parent == nil:
			return failed(OpRemove, name, syscall.EBUSY)
		case at.node.dir != nil && len(at.node.dir.entries) > 0:
			return failed(OpRemove, name, syscall.ENOTEMPTY)
		}
		m.unlink(at.node)
		at.parent.apply(entryChange{removed: at.base})
		return nil
	})
}

// Rename implements vfs.FS.
func (m *FS) Rename(from, to string) error {
	if path.Dir(from) != path.Dir(to) {
		return fmt.Errorf("faultfs: rename %s to %s: not in one directory", from, to)
	}
	return m.change(OpRename, to, func() error {
		source, err := m.lookup(OpRename, from)
		if err != nil {
			return err
		}
		target, err := m.resolve(to)
		switch {
		case err != nil:
		case target.node == nil:
			err = m.link(target, source.base, source.node)
		case target.node.dir != nil: // package os refuses even an empty one
			err = syscall.EEXIST
		case source.node.dir != nil:
			err = syscall.ENOTDIR
		case source.node != target.node:
			m.unlink(target.node)
			target.parent.apply(entryChange{removed: source.base, added: target.base, node: source.node})
		}
		return failed(OpRename, to, err)
	})
}

// SyncDir implements vfs.FS.
func (m *FS) SyncDir(dir string) error {
	return m.change(OpSyncDir, dir, func() error {
		d, err := m.lookupDir(OpSyncDir, dir)
		if err == nil {
			d.sync()
		}
		return err
	})
}

// List implements vfs.FS.
func (m *FS) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, err := m.lookupDir(OpOpen, dir)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.entries)), func(name string) bool { return name == vfs.LostAndFound }), nil
}

// Stat implements vfs.FS.
func (m *FS) Stat(name string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, err := m.lookup(OpOpen, name)
	if err != nil {
		return 0, err
	}
	return at.node.data.size, nil
}

// Age implements vfs.FS.
func (m *FS) Age(name string) (time.Duration, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, err := m.lookup(OpOpen, name)
	if err != nil {
		return 0, err
	}
	return time.Since(at.node.changed), nil
}

// Identify implements vfs.FS. Clones keep the identities of their files.
func (m *FS) Identify(name string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, err := m.lookup(OpOpen, name)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%016x", at.node.id), nil
}

// Mount implements vfs.FS. CrashClone changes it, and KillClone does not.
func (m *FS) Mount(string) (string, error) { return fmt.Sprintf("%016x", m.mount), nil }

// dirEntry is a resolved path.
type dirEntry struct {
	parent *directory // nil for "/" and "."
	base   string
	node   *node // nil if the parent has no such name
}

// resolve follows a path, of which only the last element may be missing.
func (m *FS) resolve(name string) (dirEntry, error) {
	if name == "" {
		return dirEntry{}, syscall.ENOENT
	}
	at := dirEntry{node: m.working}
	if path.IsAbs(name) {
		at.node = m.root
	}
	for base := range strings.SplitSeq(path.Clean(name), "/") {
		switch {
		case base == "" || base == ".":
			continue
		case at.node == nil:
			return dirEntry{}, syscall.ENOENT
		case at.node.dir == nil:
			return dirEntry{}, syscall.ENOTDIR
		case len(base) > maxName:
			return dirEntry{}, syscall.ENAMETOOLONG
		}
		at = dirEntry{at.node.dir, base, at.node.dir.entries[base]}
	}
	return at, nil
}

// lookup is resolve for a path that must exist.
func (m *FS) lookup(op Op, name string) (dirEntry, error) {
	at, err := m.resolve(name)
	if err == nil && at.node == nil {
		err = syscall.ENOENT
	}
	return at, failed(op, name, err)
}

func (m *FS) lookupDir(op Op, name string) (*directory, error) {
	at, err := m.lookup(op, name)
	if err != nil {
		return nil, err
	}
	if at.node.dir == nil {
		return nil, failed(op, name, syscall.ENOTDIR)
	}
	return at.node.dir, nil
}

// link gives a node an unused name, and removes its old name had, if any.
func (m *FS) link(at dirEntry, had string, n *node) error {
	if m.freeBytes() < PageSize {
		m.faults++
		return syscall.ENOSPC
	}
	at.parent.apply(entryChange{removed: had, added: at.base, node: n})
	return nil
}

func (m *FS) unlink(n *node) { m.account(n, func() { n.unlinked = true }) }

// eachFile visits the files that have a name.
func (m *FS) eachFile(visit func(*node)) {
	for rest := []*node{m.root, m.working}; len(rest) > 0; rest = rest[1:] {
		if d := rest[0].dir; d != nil {
			rest = slices.AppendSeq(rest, maps.Values(d.entries))
		} else {
			visit(rest[0])
		}
	}
}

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

func newDirectory() *node {
	return &node{id: rand.Uint64(), dir: &directory{entries: make(map[string]*node), durable: make(map[string]*node)}, changed: time.Now()}
}

func (d *directory) apply(c entryChange) {
	c.on(d.entries)
	d.pending = append(d.pending, c)
}

func (d *directory) sync() {
	for _, c := range d.pending {
		c.on(d.durable)
	}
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
