package dirstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

// temporary marks the names of temporary files. Keys cannot contain this character.
const temporary = "~"

// writeSize is the size of the write buffer. Parts are often only a few hundred bytes each.
const writeSize = 256 << 10

// Put implements objstore.Store. It checks ctx between writes; a complete object is renamed into
// place regardless.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	dir, _ := path.Split(key)
	if err := b.prepare(dir); err != nil {
		return failed("put", key, err)
	}
	name := b.path(key)
	temp := fmt.Sprintf("%s%s%d", name, temporary, b.serial.Add(1))
	if err := b.write(ctx, temp, parts); err != nil {
		// What cannot be removed now is removed by the next Open.
		return failed("put", key, errors.Join(err, ignoreMissing(b.fs.Remove(temp))))
	}
	err := b.publish(temp, name)
	b.handles.Forget(name)
	if err != nil {
		err = errors.Join(err, ignoreMissing(b.fs.Remove(temp)))
	}
	return failed("put", key, err)
}

// publish renames a synced file, and makes its new name durable.
func (b *Store) publish(temp, name string) error {
	b.unsynced.begin(name)
	if err := b.fs.Rename(temp, name); err != nil {
		b.unsynced.end(name, false)
		return err
	}
	err := b.fs.SyncDir(path.Dir(name))
	b.unsynced.end(name, err != nil)
	return err
}

// ensureDurable syncs the directory of an object that a read has just found, if its Put has not. A
// caller that finds an object relies on it: a member counts as one of its holders, and the writer
// of a root deletes what only the previous root references.
func (b *Store) ensureDurable(op, key string) error {
	if name := b.path(key); b.unsynced.has(name) {
		return failed(op, key, b.fs.SyncDir(path.Dir(name)))
	}
	return nil
}

// write writes the parts to a new file and syncs it. It does not sync the directory.
func (b *Store) write(ctx context.Context, name string, parts [][]byte) error {
	f, err := b.fs.Create(name)
	if err != nil {
		return err
	}
	err = writeParts(ctx, f, parts)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func writeParts(ctx context.Context, f vfs.File, parts [][]byte) error {
	w := writer{file: f, job: pacer.From(ctx), buf: make([]byte, 0, min(writeSize, objstore.Size(parts)))}
	for _, p := range parts {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := w.write(p); err != nil {
			return err
		}
	}
	return w.flush()
}

// writer coalesces small parts into large writes. Large parts bypass the buffer.
type writer struct {
	file vfs.File
	job  *pacer.Job
	buf  []byte
	off  int64
}

func (w *writer) write(p []byte) error {
	if len(w.buf)+len(p) <= cap(w.buf) {
		w.buf = append(w.buf, p...)
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	if len(p) > cap(w.buf)/2 {
		return w.writeAt(p)
	}
	w.buf = append(w.buf, p...)
	return nil
}

func (w *writer) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	err := w.writeAt(w.buf)
	w.buf = w.buf[:0]
	return err
}

func (w *writer) writeAt(p []byte) error {
	n, err := w.job.WriteAt(w.file, p, w.off)
	w.off += int64(n)
	return err
}

var _ objstore.Conditional = (*Store)(nil)

// Create implements objstore.Conditional. The directory belongs to one process, so a lock
// is all that conditional writers need.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return b.writeIf(ctx, key, parts, func() error {
		_, err := b.Stat(ctx, key)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			return nil
		case err != nil:
			return err
		}
		return fmt.Errorf("create %s: %w", key, objstore.ErrConflict)
	})
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	return b.writeIf(ctx, key, parts, func() error {
		object, err := b.Stat(ctx, key)
		if err == nil {
			var now objstore.Version
			if _, now, err = b.Read(ctx, key, object.Size); err == nil && now == old {
				return nil
			}
		}
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
		return fmt.Errorf("replace %s: %w", key, objstore.ErrConflict)
	})
}

func (b *Store) writeIf(ctx context.Context, key string, parts [][]byte, allowed func() error) (objstore.Version, error) {
	if err := check(ctx, key); err != nil {
		return "", err
	}
	b.conditional.Lock()
	defer b.conditional.Unlock()
	if err := allowed(); err != nil {
		return "", err
	}
	return versionOf(parts...), b.Put(ctx, key, parts...)
}

// Read implements objstore.Conditional. It bypasses the cached handles, because the file may have
// been replaced.
func (b *Store) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	if err := check(ctx, key); err != nil {
		return nil, "", err
	}
	content, err := vfs.ReadFile(b.fs, b.path(key), limit)
	if errors.Is(err, vfs.ErrTooLarge) {
		return nil, "", fmt.Errorf("read %s: %w: %w", key, objstore.ErrTooLarge, err)
	}
	if err != nil {
		return nil, "", b.readFailed("read", key, err)
	}
	if err := b.ensureDurable("read", key); err != nil {
		return nil, "", err
	}
	return content, versionOf(content), nil
}

// ReadAged implements objstore.Conditional.
func (b *Store) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	if err := check(ctx, key); err != nil {
		return nil, "", 0, err
	}
	age, err := b.fs.Age(b.path(key)) // before the read, so that the age is never too low
	if err != nil {
		return nil, "", 0, b.readFailed("read", key, err)
	}
	content, version, err := b.Read(ctx, key, limit)
	return content, version, age, err
}

func versionOf(parts ...[]byte) objstore.Version {
	sum := sha256.New()
	for _, p := range parts {
		sum.Write(p)
	}
	return objstore.Version(hex.EncodeToString(sum.Sum(nil)[:16]))
}
