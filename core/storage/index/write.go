package index

import (
	"bufio"
	"errors"
	"io"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/sstable"

	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

// filterRows is the number of rows up to which a table gets Pebble's Bloom filter. That is read in
// one piece, so those of large tables would crowd everything else out of the cache. They get a
// paged filter instead.
const filterRows = 1 << 18

// rowBytes is about the size of a row.
const rowBytes = 128

// write writes the file of a table, and opens it.
func (s *Store) write(t *table, rows int, fill func(add func(key, value []byte) error) error) error {
	files, name := s.o.FS, s.path(t.id)
	if err := files.MkdirAll(s.o.Dir); err != nil {
		return err
	}
	f, err := files.Create(name)
	if err != nil {
		return err
	}
	if s.o.Scratch {
		err = files.Remove(name)
	}
	if err == nil {
		job := s.o.Pacer.Begin(pacer.Index, int64(rows)*rowBytes, s.o.Urgency)
		defer job.End()
		t.size, err = writeRows(io.NewOffsetWriter(pacedFile{f, job}, 0), rows, fill, job)
	}
	if err == nil && !s.o.Scratch {
		err = errors.Join(f.Sync(), files.SyncDir(s.o.Dir), s.syncParent())
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return s.attach(t, f)
}

// pacedFile throttles writes through a pacer job.
type pacedFile struct {
	file vfs.File
	job  *pacer.Job
}

// WriteAt implements io.WriterAt.
func (f pacedFile) WriteAt(p []byte, at int64) (int, error) { return f.job.WriteAt(f.file, p, at) }

// syncParent makes the store's directory durable, once.
func (s *Store) syncParent() error {
	if s.durable.Load() {
		return nil
	}
	err := vfs.SyncParents(s.o.FS, s.o.Dir)
	s.durable.Store(err == nil)
	return err
}

func writeRows(to io.Writer, rows int, fill func(add func(key, value []byte) error) error, job *pacer.Job) (size int64, err error) {
	// This format has a checksum in its footer. Its writer keeps no channel in a pool, which
	// testing/synctest would refuse.
	options := sstable.WriterOptions{
		TableFormat:        sstable.TableFormatPebblev6,
		Compression:        sstable.SnappyCompression,
		DisableValueBlocks: true,
		BlockSize:          4 << 10,
		IndexBlockSize:     16 << 10,
	}
	out := &writable{to: bufio.NewWriterSize(to, min(4<<10+rowBytes*rows, 256<<10))}
	options.FilterPolicy = filter
	if rows > filterRows {
		options.FilterPolicy = newPagedFilterWriter(rows, out)
	}
	w := sstable.NewWriter(out, options)
	err = fill(func(key, value []byte) error {
		if err := out.failure.Load(); err != nil {
			return *err
		}
		job.Yield()
		return w.Set(key, value)
	})
	if closed := w.Close(); err == nil {
		err = closed
	}
	if err == nil {
		err = out.to.Flush() // it has the first error
	}
	return out.size, err
}

// writable implements objstorage.Writable. It records errors instead of returning them: Pebble's
// writer cannot continue after one, and its goroutine exits only in Close.
type writable struct {
	to      *bufio.Writer
	size    int64
	failure atomic.Pointer[error]
}

// Write implements objstorage.Writable.
func (w *writable) Write(p []byte) error {
	if _, err := w.to.Write(p); err != nil {
		w.failure.Store(&err)
	}
	w.size += int64(len(p))
	return nil
}

// Finish implements objstorage.Writable.
func (w *writable) Finish() error { return nil }

// Abort implements objstorage.Writable.
func (w *writable) Abort() {}
