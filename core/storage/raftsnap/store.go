// Package raftsnap keeps the snapshots of one group as files.
//
// A Store owns a directory. A snapshot becomes visible when it is complete and
// durable, and never before: it is written under a temporary name, synced,
// renamed, and the directory synced. Its content is checksummed block by block
// and a reader returns only verified bytes. A new snapshot replaces the older one; readers
// that have the older one open can finish.
//
// The package does not know what a snapshot contains, nor Raft: the caller
// gives an order (a sequence number) and an opaque description.
package raftsnap

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync/atomic"

	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

const (
	suffix    = ".snap"
	temporary = ".tmp"
)

// Store is the snapshots of one group. Its methods may be called concurrently.
type Store struct {
	// Pacer paces the writing of snapshots. It may be set before the first Create.
	Pacer *pacer.Pacer

	fs   vfs.FS
	dir  string
	mu   iolock.Mutex // serialises commits and their clean-up
	size atomic.Int64 // of the newest
}

// Open opens a store, makes its directory, and removes what unfinished writers
// left. The caller syncs the directory's parent, because many stores share one.
func Open(fs vfs.FS, dir string) (*Store, error) {
	s := &Store{fs: fs, dir: dir}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("snapshot directory: %w", err)
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot directory: %w", err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, temporary) {
			if err := fs.Remove(path.Join(dir, name)); err != nil {
				return nil, fmt.Errorf("remove unfinished snapshot: %w", err)
			}
		}
	}
	// A killed process may have renamed a snapshot without making the name durable. The older
	// snapshot and the log before it are about to be deleted.
	if len(names) > 0 {
		if err := fs.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("snapshot directory: %w", err)
		}
	}
	return s, s.prune()
}

// IsSnapshot reports whether a file in a store's directory is a snapshot.
func IsSnapshot(name string) bool { return strings.HasSuffix(name, suffix) }

// Size is how many bytes the newest snapshot takes on the disk, 0 if there is none.
func (s *Store) Size() int64 { return s.size.Load() }

// List returns the ids of the snapshots, newest first.
func (s *Store) List() ([]string, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var ids []string
	for i := len(names) - 1; i >= 0; i-- {
		if id, ok := strings.CutSuffix(names[i], suffix); ok {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// Create begins a snapshot. Ids sort by order, so later snapshots need greater
// ones. meta is what Open will return.
func (s *Store) Create(order uint64, meta []byte) (*Writer, error) {
	if len(meta) > maxMeta {
		return nil, errors.New("snapshot description is too long")
	}
	id := fmt.Sprintf("%020d", order)
	f, err := s.fs.Create(path.Join(s.dir, id+temporary))
	if err != nil {
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	return newWriter(s, f, id, meta), nil
}

// Open opens a snapshot for reading and returns its description and the size of
// its content in bytes. Everything that the reader returns is verified; damage is
// a *CorruptionError. A snapshot that a newer one has replaced is fs.ErrNotExist, but
// readers that have it open can finish.
func (s *Store) Open(id string) (meta []byte, size int64, content io.ReadCloser, err error) {
	name := path.Join(s.dir, id+suffix)
	f, err := s.fs.Open(name)
	if err != nil {
		return nil, 0, nil, fmt.Errorf("open snapshot: %w", err)
	}
	r := &reader{file: f, name: name}
	if meta, err = r.header(); err != nil {
		return nil, 0, nil, errors.Join(err, f.Close())
	}
	length, err := f.Size()
	if err != nil {
		return nil, 0, nil, errors.Join(fmt.Errorf("open snapshot: %w", err), f.Close())
	}
	return meta, contentSize(length - r.offset), r, nil
}

// Remove deletes the snapshots, and then the directory. Nothing may use the store any more.
func (s *Store) Remove() error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return fmt.Errorf("remove snapshots: %w", err)
	}
	for _, name := range names {
		if err := s.fs.Remove(path.Join(s.dir, name)); err != nil {
			return fmt.Errorf("remove snapshots: %w", err)
		}
	}
	if err := s.fs.Remove(s.dir); err != nil {
		return fmt.Errorf("remove snapshots: %w", err)
	}
	return nil
}

// publish makes a finished file the newest snapshot.
func (s *Store) publish(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := vfs.Publish(s.fs, path.Join(s.dir, id+temporary), path.Join(s.dir, id+suffix)); err != nil {
		_ = s.discard(id) // it is gone already if only the sync failed
		return fmt.Errorf("publish snapshot: %w", err)
	}
	return s.prune()
}

// discard removes a file that did not become a snapshot.
func (s *Store) discard(id string) error { return s.fs.Remove(path.Join(s.dir, id+temporary)) }

// prune leaves only the newest snapshot: until the older one is gone the disk has both.
func (s *Store) prune() error {
	ids, err := s.List()
	if err != nil || len(ids) == 0 {
		return err
	}
	size, err := s.fs.Stat(path.Join(s.dir, ids[0]+suffix))
	if err != nil {
		return fmt.Errorf("snapshot directory: %w", err)
	}
	s.size.Store(size)
	for _, id := range ids[1:] {
		if err := s.fs.Remove(path.Join(s.dir, id+suffix)); err != nil {
			return fmt.Errorf("remove old snapshot: %w", err)
		}
	}
	return nil
}

// OpenReadOnly opens a store without creating or cleaning its directory. Only List and Open may
// be called. A missing directory is an empty store.
func OpenReadOnly(files vfs.FS, dir string) *Store {
	return &Store{fs: missingIsEmpty{files}, dir: dir}
}

type missingIsEmpty struct{ vfs.FS }

// List implements vfs.FS.
func (m missingIsEmpty) List(dir string) ([]string, error) {
	names, err := m.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}
