// Package dirstore implements objstore.Store on a directory. Each object is a file, whose relative
// path is its key.
//
// An object is written under a temporary name, synced, renamed into place, and its directory
// synced: a crash at any step leaves the whole object or none. A read returns only durable objects,
// even during or after a failed Put. Temporary names contain a character that keys cannot, so that
// Open can remove what a crash left behind. The caller must ensure that only one process owns a
// directory.
//
// A file that is missing is a missing object only while the store's directory is
// still there: an unmounted volume makes the store unavailable.
//
// The package does not know what objects contain.
package dirstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/base/iolock"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// DefaultMaxOpen is how many files stay open for reading by default.
const DefaultMaxOpen = 128

// Options configure a Store.
type Options struct {
	FS      vfs.FS
	Dir     string // created if it does not exist
	MaxOpen int    // files kept open between reads; 0 means DefaultMaxOpen

	// Volatile makes Open remove what an earlier process put.
	Volatile bool
	// Reading opens a directory that another process is using. Open changes nothing, and the caller
	// must only read.
	Reading bool
}

// Store is an objstore.Store over a directory.
type Store struct {
	fs      vfs.FS
	dir     string
	handles *vfs.Handles
	serial  atomic.Uint64 // makes temporary names unique
	used    atomic.Bool   // the directory has had a subdirectory; the store never removes one

	unsynced *unsynced

	conditional iolock.Mutex // makes the check and the write of a conditional write atomic

	mu      sync.Mutex
	durable map[string]bool // directories known to be durable
}

// Open opens the store in a directory, which it creates if necessary, and removes the temporary
// files of interrupted Puts.
func Open(o Options) (*Store, error) {
	if o.MaxOpen <= 0 {
		o.MaxOpen = DefaultMaxOpen
	}
	b := &Store{fs: o.FS, dir: path.Clean(o.Dir), handles: vfs.NewHandles(o.FS, o.MaxOpen), durable: make(map[string]bool), unsynced: newUnsynced()}
	names, err := b.names("")
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}
	b.used.Store(slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "/") }))
	if o.Reading {
		return b, nil
	}
	if err := b.prepare(""); err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}
	if err := b.clean(o.Volatile); err != nil {
		return nil, fmt.Errorf("clean store %s: %w", o.Dir, err)
	}
	return b, nil
}

// Close closes the cached file handles. Reads in progress finish first.
func (b *Store) Close() { b.handles.Close() }

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := check(ctx, key); err != nil {
		return 0, err
	}
	var n int
	err := b.use(ctx, b.path(key), func(f vfs.File) (err error) {
		if n, err = f.ReadAt(dst, offset); n == len(dst) {
			return nil
		}
		if err != io.EOF && !objstore.IsDirect(ctx) {
			// A repair replaces the file, which a cached handle would never see.
			b.handles.Forget(b.path(key))
		}
		return err
	})
	if err != nil && err != io.EOF {
		return n, b.readFailed("get", key, err)
	}
	if err := b.ensureDurable("get", key); err != nil {
		return 0, err
	}
	return n, err
}

// use calls read with an open file. A cached handle outlives its file's removal or replacement, so
// checks and rereads open the file anew. The handle may have the last copy, so it stays unless a
// reread finds a file, which may be a good copy that somebody has put in place.
func (b *Store) use(ctx context.Context, name string, read func(vfs.File) error) error {
	if !objstore.IsDirect(ctx) && !objstore.IsReread(ctx) {
		return b.handles.Use(name, read)
	}
	file, err := b.fs.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	if !objstore.IsDirect(ctx) {
		b.handles.Forget(name)
	}
	return read(file)
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := check(ctx, key); err != nil {
		return objstore.Object{}, err
	}
	size, err := b.fs.Stat(b.path(key))
	if err != nil {
		return objstore.Object{}, b.readFailed("stat", key, err)
	}
	if err := b.ensureDurable("stat", key); err != nil {
		return objstore.Object{}, err
	}
	return objstore.Object{Key: key, Size: size}, nil
}

// Delete implements objstore.Store. It does not sync the directory: the interface allows a crash to
// bring an object back, and one sync per file would make garbage collection expensive.
func (b *Store) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	err := b.fs.Remove(b.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		err = b.checkMounted()
	}
	if err != nil {
		return failed("delete", key, err)
	}
	b.handles.Forget(b.path(key))
	b.unsynced.forget(b.path(key))
	return nil
}

func (b *Store) path(key string) string { return path.Join(b.dir, key) }

func check(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return objstore.CheckKey(key)
}

// failed wraps a file system error as objstore.ErrUnavailable. It returns nil for nil.
func failed(op, key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", op, key, objstore.Unavailable(err))
}

// readFailed is like failed, but returns objstore.ErrNotFound for a missing file.
func (b *Store) readFailed(op, key string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		if err = b.checkMounted(); err == nil {
			return fmt.Errorf("%s %s: %w", op, key, objstore.ErrNotFound)
		}
	}
	return failed(op, key, err)
}

// checkMounted returns an error if the store's directory has vanished or become empty.
func (b *Store) checkMounted() error {
	if !b.used.Load() {
		return nil
	}
	names, err := b.fs.List(b.dir)
	if err = ignoreMissing(err); err == nil && len(names) == 0 {
		err = fmt.Errorf("%s is missing or empty: check that its volume is mounted", b.dir)
	}
	return err
}

// prepare durably creates a directory, given relative to the store's own.
func (b *Store) prepare(dir string) error {
	dir = path.Join(b.dir, dir)
	if b.isDurable(dir) {
		return nil
	}
	if err := b.checkMounted(); err != nil {
		return err
	}
	if err := b.fs.MkdirAll(dir); err != nil {
		return err
	}
	for d := dir; d != b.dir; d = path.Dir(d) {
		if err := b.fs.SyncDir(path.Dir(d)); err != nil {
			return err
		}
	}
	if err := vfs.SyncParents(b.fs, b.dir); err != nil {
		return err
	}
	b.mu.Lock()
	b.durable[dir] = true
	b.mu.Unlock()
	if dir != b.dir {
		b.used.Store(true)
	}
	return nil
}

// ForgetDirectories makes later writes create their directories again. Until then, a write fails if
// its directory has been removed, since the volume may not be mounted. A store that has become
// empty is still refused.
func (b *Store) ForgetDirectories() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.durable)
}

func (b *Store) isDurable(dir string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.durable[dir]
}

// clean removes the temporary files, or all files. It makes the names of the others durable: a
// killed process may have renamed one without that, and a caller that finds an object relies on it.
func (b *Store) clean(all bool) error {
	dirs := make(map[string]bool)
	for file, err := range b.walk("", "") {
		if err != nil {
			return err
		}
		if !all && !isTemporary(file) {
			dirs[path.Dir(b.path(file))] = true
			continue
		}
		if err := ignoreMissing(b.fs.Remove(b.path(file))); err != nil {
			return err
		}
	}
	for dir := range dirs {
		if err := b.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// List implements objstore.Store.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for file, err := range b.walk("", prefix) {
			if err := cmp.Or(ctx.Err(), failed("list", prefix, err)); err != nil {
				yield(objstore.Object{}, err)
				return
			}
			if !b.list(ctx, file, yield) {
				return
			}
		}
		if err := b.checkMounted(); err != nil {
			yield(objstore.Object{}, failed("list", prefix, err))
		}
	}
}

// list yields a file if it is an object and still there.
func (b *Store) list(ctx context.Context, file string, yield func(objstore.Object, error) bool) bool {
	if objstore.CheckKey(file) != nil {
		return true
	}
	object, err := b.Stat(ctx, file)
	if errors.Is(err, objstore.ErrNotFound) {
		return true
	}
	return yield(object, err) && err == nil
}

// walk yields the files below dir whose paths begin with prefix, in the order
// of their paths. Only files have a dot in their names.
func (b *Store) walk(dir, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		names, err := b.names(dir)
		if err != nil {
			yield("", err)
			return
		}
		for _, name := range names {
			if !b.visit(dir+name, prefix, yield) {
				return
			}
		}
	}
}

func (b *Store) visit(name, prefix string, yield func(string, error) bool) bool {
	if !strings.HasSuffix(name, "/") {
		return !strings.HasPrefix(name, prefix) || yield(name, nil)
	}
	if !strings.HasPrefix(name, prefix) && !strings.HasPrefix(prefix, name) {
		return true
	}
	for file, err := range b.walk(name, prefix) {
		if !yield(file, err) || err != nil {
			return false
		}
	}
	return true
}

// names lists a directory. It appends a slash to the names of subdirectories, so that the result
// sorts like full keys.
func (b *Store) names(dir string) ([]string, error) {
	names, err := b.fs.List(b.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		if !strings.Contains(name, ".") {
			names[i] = name + "/"
		}
	}
	slices.Sort(names)
	return names, nil
}

// isTemporary reports whether a name has exactly the form of Put's temporary files. The directory
// may also hold unrelated files.
func isTemporary(file string) bool {
	key, serial, _ := strings.Cut(file, temporary)
	_, err := strconv.ParseUint(serial, 10, 64)
	return err == nil && objstore.CheckKey(key) == nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
