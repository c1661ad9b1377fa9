// Package dirstore keeps the objects of a objstore.Store as files below a
// directory, one file an object, at the path that its key spells.
//
// An object is written under a temporary name, synced, renamed into place, and
// its directory synced: a crash at any step leaves the whole object or none.
// Temporary names hold a character that keys cannot, so that Open finds and
// removes what a crash left behind. A directory belongs to one process at a
// time; the caller sees to that.
//
// The package does not know what objects contain.
package dirstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"

	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// DefaultMaxOpen is how many files stay open for reading by default.
const DefaultMaxOpen = 128

// Options say where a Bucket lives.
type Options struct {
	FS      vfs.FS
	Dir     string // made when it is missing
	MaxOpen int    // files kept open between reads; 0 means DefaultMaxOpen

	// Volatile makes Open remove what an earlier process put.
	Volatile bool
	// Reading is for a directory of another process, which goes on with it: Open changes
	// nothing there, and the caller only reads.
	Reading bool
}

// Store is a objstore.Store over a directory.
type Store struct {
	fs      vfs.FS
	dir     string
	handles *handles
	serial  atomic.Uint64 // makes temporary names unique

	conditional sync.Mutex // held by a conditional writer, from the look to the write

	mu   sync.Mutex
	made map[string]bool // directories known to be durable
}

// Open opens the bucket in a directory, which it makes when it is missing, and
// removes what an interrupted Put left there.
func Open(o Options) (*Store, error) {
	if o.MaxOpen <= 0 {
		o.MaxOpen = DefaultMaxOpen
	}
	b := &Store{fs: o.FS, dir: path.Clean(o.Dir), handles: newHandles(o.FS, o.MaxOpen), made: make(map[string]bool)}
	if o.Reading {
		return b, nil
	}
	if err := b.prepare(""); err != nil {
		return nil, fmt.Errorf("open bucket %s: %w", o.Dir, err)
	}
	if err := b.clean(o.Volatile); err != nil {
		return nil, fmt.Errorf("clean bucket %s: %w", o.Dir, err)
	}
	return b, nil
}

// Close closes the files kept open for reading. Reads under way end first.
func (b *Store) Close() { b.handles.close() }

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := check(ctx, key); err != nil {
		return 0, err
	}
	h, err := b.handles.acquire(b.path(key))
	if err != nil {
		return 0, failed("get", key, err)
	}
	defer b.handles.release(h)
	n, err := h.file.ReadAt(dst, offset)
	if n == len(dst) {
		return n, nil
	}
	if err != io.EOF {
		// A repair puts another file in its place, which a kept handle would
		// never see.
		b.handles.forget(b.path(key))
	}
	return n, failed("get", key, err)
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := check(ctx, key); err != nil {
		return objstore.Object{}, err
	}
	size, err := b.fs.Stat(b.path(key))
	if err != nil {
		return objstore.Object{}, failed("stat", key, err)
	}
	return objstore.Object{Key: key, Size: size}, nil
}

// Delete implements objstore.Store. The directory is not synced: the port lets
// a crash bring an object back, and a sync a file would make sweeping dear.
func (b *Store) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	err := b.fs.Remove(b.path(key))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failed("delete", key, err)
	}
	b.handles.forget(b.path(key))
	return nil
}

func (b *Store) path(key string) string { return path.Join(b.dir, key) }

func check(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return objstore.CheckKey(key)
}
