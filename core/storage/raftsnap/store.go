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
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

const (
	suffix    = ".snap"
	temporary = ".tmp"
)

// ErrLeftover says that a snapshot is committed, but that older or unfinished ones could not be
// removed.
var ErrLeftover = errors.New("an old snapshot is left")

// Store is the snapshots of one group. Its methods may be called concurrently.
type Store struct {
	// Pacer paces the writing of snapshots. It may be set before the first Create.
	Pacer *pacer.Pacer

	fs     vfs.FS
	dir    string
	serial atomic.Uint64 // makes temporary names unique: two writers may have the same id
	drafts sync.Map      // the temporary names of the writers that have not ended
	mu     iolock.Mutex  // serialises commits and their clean-up
	rooted bool          // the directory and its parents are durable; guarded by mu
	// newest is the id of the newest durable snapshot, or ""; nil in a read-only store.
	newest atomic.Pointer[string]
	size   atomic.Int64 // size of the newest snapshot
}

// Open opens a store, makes its directory, and removes what unfinished writers left. The directory
// itself is durable from the first commit on. A caller that needs that earlier syncs the parent.
func Open(fs vfs.FS, dir string) (*Store, error) {
	s := &Store{fs: fs, dir: dir}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("snapshot directory: %w", err)
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot directory: %w", err)
	}
	var newest string
	for _, name := range names {
		if id, ok := strings.CutSuffix(name, suffix); ok {
			newest = max(newest, id)
		}
	}
	if err := s.removeAbandoned(names); err != nil {
		return nil, err
	}
	// A killed process may have renamed a snapshot without making the name durable. The older
	// snapshot and the log before it are about to be deleted.
	if len(names) > 0 {
		if err := fs.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("snapshot directory: %w", err)
		}
	}
	s.newest.Store(&newest)
	return s, s.prune()
}

// IsSnapshot reports whether a file in a store's directory is a snapshot.
func IsSnapshot(name string) bool { return strings.HasSuffix(name, suffix) }

// Size is how many bytes the newest snapshot takes on the disk, 0 if there is none.
func (s *Store) Size() int64 { return s.size.Load() }

// List returns the id of the newest durable snapshot, if there is one. It does not use the disk,
// and cannot fail. A read-only store lists its directory instead, newest first.
func (s *Store) List() ([]string, error) {
	switch newest := s.newest.Load(); {
	case newest == nil:
		return s.files()
	case *newest == "":
		return nil, nil
	default:
		return []string{*newest}, nil
	}
}

// files returns the ids of all snapshot files, newest first.
func (s *Store) files() ([]string, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	return idsOf(names), nil
}

// idsOf returns the ids of the snapshots among sorted file names, newest first.
func idsOf(names []string) (ids []string) {
	for _, name := range slices.Backward(names) {
		if id, ok := strings.CutSuffix(name, suffix); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// Create begins a snapshot. A later snapshot must have a greater order, from which its id is
// derived. Open returns meta.
func (s *Store) Create(order uint64, meta []byte) (*Writer, error) {
	if len(meta) > maxMeta {
		return nil, errors.New("snapshot description is too long")
	}
	id := fmt.Sprintf("%020d", order)
	draft := path.Join(s.dir, fmt.Sprintf("%s.%d%s", id, s.serial.Add(1), temporary))
	s.drafts.Store(draft, nil)
	f, err := s.fs.Create(draft)
	if err != nil {
		s.drafts.Delete(draft)
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	return newWriter(s, f, draft, id, meta), nil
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

// publish makes a finished file the newest snapshot, unless there is a newer one.
func (s *Store) publish(draft, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	name, newest := path.Join(s.dir, id+suffix), *s.newest.Load()
	err := s.syncParents()
	if err == nil {
		err = vfs.Publish(s.fs, draft, name)
	}
	if err != nil {
		// The file has one of the two names. A leftover is not listed, and the next commit or Open
		// handles it.
		if s.fs.Remove(draft) != nil && id != newest {
			_ = s.fs.Remove(name)
		}
		return fmt.Errorf("publish snapshot: %w", err)
	}
	s.newest.Store(new(max(newest, id)))
	if err := s.prune(); err != nil {
		return fmt.Errorf("%w: %w", ErrLeftover, err)
	}
	return nil
}

// syncParents is not part of Open, where a node with many groups would wait for it. The caller
// holds s.mu.
func (s *Store) syncParents() (err error) {
	if !s.rooted {
		err = vfs.SyncParents(s.fs, s.dir)
		s.rooted = err == nil
	}
	return err
}

// prune removes all snapshots but the newest, to free their disk space.
func (s *Store) prune() error {
	newest := *s.newest.Load()
	if newest == "" {
		return nil
	}
	names, err := s.fs.List(s.dir)
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	size, err := s.fs.Stat(path.Join(s.dir, newest+suffix))
	if err != nil {
		return fmt.Errorf("snapshot directory: %w", err)
	}
	s.size.Store(size)
	for _, id := range idsOf(names) {
		if id == newest {
			continue
		}
		if err := s.fs.Remove(path.Join(s.dir, id+suffix)); err != nil {
			return fmt.Errorf("remove old snapshot: %w", err)
		}
	}
	return s.removeAbandoned(names)
}

// removeAbandoned removes the temporary files among names that no writer uses.
func (s *Store) removeAbandoned(names []string) error {
	for _, name := range names {
		name = path.Join(s.dir, name)
		if _, used := s.drafts.Load(name); used || !strings.HasSuffix(name, temporary) {
			continue
		}
		// The file's writer may have just removed it.
		if err := s.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove unfinished snapshot: %w", err)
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
