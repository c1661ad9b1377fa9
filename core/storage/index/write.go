package index

import (
	"bufio"
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/sstable"

	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// filterRows is the number of rows up to which a table gets Pebble's Bloom filter. That is read in
// one piece, so those of large tables would crowd everything else out of the cache. They get a
// paged filter instead.
const filterRows = 1 << 18

// rowBytes is about the size of a row.
const rowBytes = 128

// maxBuffer is the most that is collected for one write to the file.
const maxBuffer = 256 << 10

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
		paced := &pacedFile{store: s, file: f}
		paced.begin(rows)
		defer paced.end()
		err = s.writeRows(t, paced, rows, fill)
	}
	if err == nil && !s.o.Scratch {
		err = errors.Join(f.Sync(), files.SyncDir(s.o.Dir), s.syncParent())
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return s.attach(t, f)
}

// pacedFile throttles the writing of a table through a pacer job.
//
// A table with an unknown number of rows takes a new job after every jobRows. A single one would
// soon be so old that it runs at full speed.
type pacedFile struct {
	store *Store
	file  vfs.File
	job   atomic.Pointer[pacer.Job] // Pebble writes on a goroutine of its own
	left  int                       // rows until the next job; negative if none follows
}

const jobRows = 1 << 18

func (f *pacedFile) begin(rows int) {
	f.left = -1
	if rows == stream.UnknownRows {
		rows, f.left = jobRows, jobRows
	}
	f.job.Swap(f.store.o.Pacer.Begin(pacer.Index, int64(rows)*rowBytes, f.store.o.Urgency)).End()
}

func (f *pacedFile) end() { f.job.Load().End() }

// yield precedes each row.
func (f *pacedFile) yield() {
	if f.left == 0 {
		f.begin(stream.UnknownRows)
	}
	f.left--
	f.job.Load().Yield()
}

// WriteAt implements io.WriterAt.
func (f *pacedFile) WriteAt(p []byte, at int64) (int, error) {
	return f.job.Load().WriteAt(f.file, p, at)
}

// createTemporary returns a file without a name. For a moment it has that of a table, so that Clean
// deletes it after a crash.
func (s *Store) createTemporary() (vfs.File, error) {
	name := s.path(rand.Uint64())
	f, err := s.o.FS.Create(name)
	if err != nil {
		return nil, err
	}
	if err := ignoreMissing(s.o.FS.Remove(name)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// syncParent makes the store's directory durable, once.
func (s *Store) syncParent() error {
	if s.durable.Load() {
		return nil
	}
	err := vfs.SyncParents(s.o.FS, s.o.Dir)
	s.durable.Store(err == nil)
	return err
}

// writeRows writes the content of t's file, and sets its size and checksum.
func (s *Store) writeRows(t *table, to *pacedFile, rows int, fill func(add func(key, value []byte) error) error) (err error) {
	// This format has a checksum in its footer. Its writer keeps no channel in a pool, which
	// testing/synctest would refuse.
	options := sstable.WriterOptions{
		TableFormat:        sstable.TableFormatPebblev6,
		Compression:        sstable.SnappyCompression,
		DisableValueBlocks: true,
		BlockSize:          4 << 10,
		IndexBlockSize:     16 << 10,
	}
	out, buffer := new(writable), maxBuffer
	switch {
	case rows == stream.UnknownRows:
		unsized := newUnsizedFilterWriter(out, s.createTemporary)
		defer unsized.close()
		options.FilterPolicy = unsized
	case rows > filterRows:
		options.FilterPolicy = newPagedFilterWriter(rows, out)
	default:
		options.FilterPolicy, buffer = filter, min(4<<10+rowBytes*rows, maxBuffer)
	}
	out.to = bufio.NewWriterSize(io.NewOffsetWriter(to, 0), buffer)
	w := sstable.NewWriter(out, options)
	err = fill(func(key, value []byte) error {
		if err := out.err(); err != nil {
			return err
		}
		to.yield()
		return w.Set(key, value)
	})
	if closed := w.Close(); err == nil {
		err = closed
	}
	if err == nil {
		out.fail(out.to.Flush())
		err = out.err()
	}
	t.size, t.checksum = out.size, new(out.checksum)
	return err
}

// writable implements objstorage.Writable. It records errors instead of returning them: Pebble's
// writer cannot continue after one, and its goroutine exits only in Close.
type writable struct {
	to       *bufio.Writer
	size     int64
	checksum uint32 // CRC32C of the file
	failure  atomic.Pointer[error]
}

// fail records the first error that is not nil.
func (w *writable) fail(err error) {
	if err != nil {
		w.failure.CompareAndSwap(nil, new(err))
	}
}

func (w *writable) err() error {
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Write implements objstorage.Writable.
func (w *writable) Write(p []byte) error {
	_, err := w.to.Write(p)
	w.fail(err)
	w.size += int64(len(p))
	w.checksum = crc32.Update(w.checksum, crc32.MakeTable(crc32.Castagnoli), p)
	return nil
}

// Finish implements objstorage.Writable.
func (w *writable) Finish() error { return nil }

// Abort implements objstorage.Writable.
func (w *writable) Abort() {}
