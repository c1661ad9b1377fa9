// Package index stores the tables of a node's stream index (stream.Tables) as Pebble sstables,
// behind one block cache.
//
// Tables count references: machines, their frozen snapshots, cursors, and the owner of a snapshot
// file that names the table each have one. Releasing the last one closes the table, and the next
// Sweep deletes its file. State without a single owner, such as that of a split's child or of a
// dropped replica, keeps its references; Sweep deletes those tables once they are unreachable.
//
// The package does not know what rows mean, or which tables belong together.
package index

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"ursula/core/base/pacer"
	"ursula/core/base/stats"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// DefaultCacheBytes is the default size of the block cache.
const DefaultCacheBytes = 16 << 20

const (
	suffix = ".sst"
	// ScratchSuffix is the file suffix of a scratch table, between its creation and its unlinking.
	ScratchSuffix = ".scratch"
)

// Options configure a Store.
type Options struct {
	FS         vfs.FS
	Dir        string // made by the first Write
	CacheBytes int64  // 0: DefaultCacheBytes
	// Scratch makes tables temporary: their files are unlinked at once, and never synced.
	Scratch bool
	// MaxOpen limits the files that are kept open between reads. Others are opened by name when
	// they are read, so the directory must not move. With 0, and with Scratch, each table keeps its
	// file open.
	MaxOpen int
	// Pacer paces the writing of tables, by their Urgency (see pacer.Pacer.Begin). Both are
	// optional.
	Pacer   *pacer.Pacer
	Urgency func() float64
	// Released is called when Sweep has a table to delete. It must not block. Optional.
	Released func()
	// Failed is called with the first error of each table. It must not block. Optional.
	Failed func(error)
}

// Store is a directory of tables. Its methods may be called concurrently.
type Store struct {
	o       Options
	handles *vfs.Handles // nil if each table keeps its file open
	count   Stats
	durable atomic.Bool // the directory's parents have been synced

	mu      sync.Mutex
	files   map[uint64]*file // by id
	users   int              // reads and writes in progress
	closed  bool
	cleaned bool          // Clean was called
	cache   *pebble.Cache // nil until a table is opened
	options sstable.ReaderOptions
	serial  uint64 // serial number of the last file that was opened
}

// file is the part of a table that Store.mu guards. It outlives a table that is no longer
// reachable.
type file struct {
	table   weak.Pointer[table]
	refs    int
	reader  *sstable.Reader // nil if the file cannot be opened, or was closed
	size    int64
	serial  uint64 // the file's number in the block cache
	written bool   // this process wrote the file
}

var errClosed = errors.New("the table is closed")

// New returns a store. It does not touch the disk.
func New(o Options) *Store {
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
	}
	if o.Failed == nil {
		o.Failed = func(error) {}
	}
	if o.Released == nil {
		o.Released = func() {}
	}
	s := &Store{o: o, files: make(map[uint64]*file)}
	if o.MaxOpen > 0 && !o.Scratch {
		s.handles = vfs.NewHandles(o.FS, o.MaxOpen)
	}
	return s
}

func (s *Store) path(id uint64) string {
	if s.o.Scratch {
		return path.Join(s.o.Dir, fmt.Sprintf("%016x%s", id, ScratchSuffix))
	}
	return path.Join(s.o.Dir, fmt.Sprintf("%016x%s", id, suffix))
}

// enter pins the block cache until leave. The cache's memory is managed manually, so Close must not
// free it during a read.
func (s *Store) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errClosed
	}
	s.users++
	return nil
}

func (s *Store) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users--
	s.release()
}

// Close closes the files and frees the cache, once the reads in progress have ended. Later ones
// fail.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.release()
}

func (s *Store) release() {
	if !s.closed || s.users > 0 {
		return
	}
	for _, f := range s.files {
		f.close()
	}
	clear(s.files)
	if s.cache != nil {
		s.options.CacheOpts.CacheHandle.Close()
		s.cache.Unref()
		s.cache = nil
	}
}

func (f *file) close() {
	if f.reader != nil {
		_ = f.reader.Close() // it was only read
		f.reader = nil
	}
}

// Open implements stream.Tables.
func (s *Store) Open(id uint64, size int64) stream.Table {
	t := s.newTable(id, size)
	if err := s.enter(); err != nil {
		t.failure.Store(&err)
		return t
	}
	defer s.leave()
	if known := s.register(t, false); known != t {
		return known
	}
	f, err := s.o.FS.Open(s.path(id))
	if err == nil {
		err = s.attach(t, f)
	}
	if err != nil {
		_ = t.Fail(err)
	}
	t.opened.Done()
	return t
}

// newTable returns a table with one reference.
func (s *Store) newTable(id uint64, size int64) *table {
	t := &table{store: s, id: id, size: size}
	t.file = &file{table: weak.Make(t), refs: 1, size: size}
	return t
}

// register makes t the table of its id, and returns it. If there is one already, it retains that
// and returns it once it is open.
func (s *Store) register(t *table, written bool) *table {
	t.opened.Add(1)
	s.mu.Lock()
	if old := s.files[t.id]; old != nil {
		if known := old.table.Value(); known != nil && old.refs > 0 {
			old.refs++
			s.mu.Unlock()
			known.opened.Wait()
			return known
		}
		old.close()
		written = written || old.written
	}
	s.serial++
	s.files[t.id], t.file.serial, t.file.written = t.file, s.serial, written
	s.mu.Unlock()
	return t
}

// Write implements stream.Tables. Ids are random, so a snapshot that names a lost table never gets
// another one instead.
func (s *Store) Write(rows int, fill func(add func(key, value []byte) error) error) (stream.Table, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	_ = s.Sweep() // to free disk space
	t := s.register(s.newTable(rand.Uint64(), 0), true)
	defer t.opened.Done()
	if err := s.write(t, rows, fill); err != nil {
		_ = s.o.FS.Remove(s.path(t.id)) // or else Sweep does
		t.Release()
		return nil, fmt.Errorf("write a table of the index: %w", err)
	}
	return t, nil
}

// Sweep deletes the tables that were released or are unreachable. Until Clean, it leaves those of
// earlier processes: their group may have failed to open.
func (s *Store) Sweep() error {
	var unused []uint64
	s.mu.Lock()
	for id, f := range s.files {
		if (f.written || s.cleaned) && (f.refs == 0 || f.table.Value() == nil) {
			f.close()
			delete(s.files, id)
			unused = append(unused, id)
		}
	}
	s.mu.Unlock()
	var errs []error
	for _, id := range unused {
		errs = append(errs, ignoreMissing(s.o.FS.Remove(s.path(id))))
	}
	return errors.Join(errs...)
}

// Clean is Sweep that also deletes what an earlier process left, and makes the deletions durable.
// Call it only after all snapshots that may name tables have been read.
func (s *Store) Clean() error {
	s.mu.Lock()
	s.cleaned = true
	s.mu.Unlock()
	if err := s.Sweep(); err != nil {
		return err
	}
	names, err := s.o.FS.List(s.o.Dir)
	if err != nil {
		return ignoreMissing(err)
	}
	for _, name := range names {
		id, err := strconv.ParseUint(strings.TrimSuffix(name, suffix), 16, 64)
		if err != nil || !strings.HasSuffix(name, suffix) || s.Has(id) {
			continue
		}
		if err := ignoreMissing(s.o.FS.Remove(path.Join(s.o.Dir, name))); err != nil {
			return err
		}
	}
	return s.o.FS.SyncDir(s.o.Dir)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Has reports whether a table was opened or written, and has not been swept.
func (s *Store) Has(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed || s.files[id] != nil
}

// IDs returns the tables for which Has is true.
func (s *Store) IDs() (ids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.files {
		ids = append(ids, id)
	}
	return ids
}

// OpenFiles returns the number of files that are kept open.
func (s *Store) OpenFiles() (n int) {
	if s.handles != nil {
		return s.handles.Len()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		if f.reader != nil {
			n++
		}
	}
	return n
}

// Stats describes a store.
type Stats struct {
	Tables int
	Bytes  int64         // total size of the table files
	Reads  stats.Counter // lookups of a key in a table, since New
}

// Stats returns the current statistics.
func (s *Store) Stats() Stats {
	snapshot := stats.Snapshot(&s.count)
	s.mu.Lock()
	defer s.mu.Unlock()
	snapshot.Tables = len(s.files)
	for _, f := range s.files {
		snapshot.Bytes += f.size
	}
	return snapshot
}
