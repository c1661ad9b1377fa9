// Package faultfs is a file system in memory that fails on demand and that can lose power.
//
// CrashClone returns what a disk may hold after a power cut, and KillClone what the end of a
// process leaves. Rules make chosen operations fail, a byte budget makes the disk full, FlipBit
// damages what is stored, and an observer is called after every operation that changes something,
// so that a test can crash after each step of a workload.
//
// # The model
//
// Without faults it behaves as vfs.OS does on Linux. With faults it keeps only what fsync(2)
// promises.
//
//   - Content. A crash keeps what was synced. Of each page written since, it keeps all, nothing,
//     the beginning or the end, of the last version or the one before. A truncation may be undone,
//     and a file may have grown in part.
//   - Names. Creating, renaming or removing a file or a directory is durable after a SyncDir of its
//     parent, and no other sync helps. A crash keeps any of the other changes, each whole, and in
//     order only where they share a name. A directory that loses its name takes everything below it
//     along. One that gets it back has its old entries again, except for removals that were kept.
//   - Create empties an existing file in place. Other open files see that, and a crash may leave
//     the file empty.
//   - A failed Sync leaves the pages readable, also for the next process, but clean: no later Sync
//     writes them unless they are written again, and Evict replaces them with what the disk has.
//     Each file that was open at the time reports the failure once. A failed SyncDir may be
//     repeated, as package vfs explains.
//   - Space. A page takes space once it is written or allocated, until it is truncated, or until
//     its file has no name and is closed. A new name takes none, but needs a free page: without
//     one, Create, Lock, MkdirAll and Rename fail with ENOSPC unless the name exists.
//
// It has no links, permissions or renames between directories. Overwriting and syncing need no
// space, which is untrue of copy-on-write and network file systems; a Rule can stand in for those.
package faultfs

import (
	"io/fs"
	"sync"

	"ursula/core/storage/vfs"
)

// PageSize is the unit in which a crash keeps or loses written bytes.
const PageSize = 4096

// Op names an operation for rules, observers and counts.
type Op string

// The operations. Only those that change the file system are observed.
const (
	OpCreate   Op = "create" // includes a Lock that creates its file
	OpMkdir    Op = "mkdir"  // once per directory that MkdirAll creates
	OpOpen     Op = "open"
	OpRead     Op = "read"
	OpWrite    Op = "write"
	OpSync     Op = "sync"
	OpTruncate Op = "truncate"
	OpRemove   Op = "remove"
	OpRename   Op = "rename"
	OpSyncDir  Op = "syncdir"
)

// FS is the file system. All methods may be called concurrently.
type FS struct {
	mu       sync.Mutex
	root     *node  // base of absolute paths
	working  *node  // base of relative paths
	mount    uint64 // counts power cuts
	rules    []*Rule
	counts   map[Op]int
	faults   int // see Faults
	observer func(op Op, name string)
	budget   int64 // bytes that the disk holds, negative for no limit
	used     int64 // bytes of the pages that files occupy
}

var _ vfs.FS = (*FS)(nil)

// New returns an empty file system without faults and without a space limit.
func New() *FS { return newFS(newDirectory(), newDirectory(), 0) }

func newFS(root, working *node, mount uint64) *FS {
	m := &FS{root: root, working: working, mount: mount, counts: make(map[Op]int), budget: -1}
	m.eachFile(func(n *node) { m.used += n.space() })
	return m
}

// Observe has f called after every operation that changed something, or that
// made a change durable. f runs on the goroutine of the operation with no lock
// held, so it may call CrashClone.
func (m *FS) Observe(f func(op Op, name string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observer = f
}

// Count returns the number of calls of an operation, including failed ones.
func (m *FS) Count(op Op) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts[op]
}

// Faults returns how often a rule or the space limit has failed an operation or affected the result
// of Free.
func (m *FS) Faults() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.faults
}

// change runs a mutating operation and notifies the observer.
func (m *FS) change(op Op, name string, do func() error) error {
	m.mu.Lock()
	err := m.enter(op, name)
	if err == nil {
		err = do()
	}
	observer := m.observer
	m.mu.Unlock()
	if err == nil && observer != nil {
		observer(op, name)
	}
	return err
}

// failed returns an error as package os does, or nil for nil.
func failed(op Op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: string(op), Path: name, Err: err}
}
