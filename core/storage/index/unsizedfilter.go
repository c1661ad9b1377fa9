package index

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"ursula/core/storage/vfs"
)

const hashBytes = 8

// unsizedFilterWriter is the sstable.FilterPolicy and the sstable.FilterWriter of a table whose
// number of rows is not known in advance. It writes the filter that the table would have got with
// the exact number.
//
// A paged filter cannot grow, so the hashes of the keys wait until Finish. They are six times as
// large as the filter, so all but the last filterRows of them wait in a temporary file.
type unsizedFilterWriter struct {
	out      *writable
	create   func() (vfs.File, error) // creates the temporary file
	rows     int
	small    sstable.FilterWriter // has the first filterRows keys
	paged    *pagedFilterWriter   // set by Finish, if there are more
	hashes   []byte               // those that are not in the file
	file     vfs.File             // nil until it is needed
	stored   int64                // size of the file
	checksum uint32               // CRC32C of the file
}

func newUnsizedFilterWriter(out *writable, create func() (vfs.File, error)) *unsizedFilterWriter {
	return &unsizedFilterWriter{out: out, create: create, small: filter.NewWriter(sstable.TableFilter)}
}

// Name implements sstable.FilterPolicy. Pebble stores what it returns after Finish.
func (w *unsizedFilterWriter) Name() string {
	if w.paged == nil {
		return filter.Name()
	}
	return w.paged.Name()
}

// MayContain implements sstable.FilterPolicy.
func (w *unsizedFilterWriter) MayContain(sstable.FilterType, []byte, []byte) bool { return true }

// NewWriter implements sstable.FilterPolicy.
func (w *unsizedFilterWriter) NewWriter(sstable.FilterType) sstable.FilterWriter { return w }

// AddKey implements sstable.FilterWriter.
func (w *unsizedFilterWriter) AddKey(key []byte) {
	w.rows++
	if w.rows <= filterRows {
		w.small.AddKey(key)
	}
	if len(w.hashes) == filterRows*hashBytes {
		w.out.fail(w.storeHashes())
		w.hashes = w.hashes[:0]
	}
	w.hashes = binary.LittleEndian.AppendUint64(w.hashes, xxhash.Sum64(key))
}

func (w *unsizedFilterWriter) storeHashes() (err error) {
	if w.file == nil {
		if w.file, err = w.create(); err != nil {
			return err
		}
	}
	if _, err := w.file.WriteAt(w.hashes, w.stored); err != nil {
		return err
	}
	w.stored += int64(len(w.hashes))
	w.checksum = crc32.Update(w.checksum, crc32.MakeTable(crc32.Castagnoli), w.hashes)
	return nil
}

// Finish implements sstable.FilterWriter.
func (w *unsizedFilterWriter) Finish(dst []byte) []byte {
	if w.rows <= filterRows {
		return w.small.Finish(dst)
	}
	w.paged = newPagedFilterWriter(w.rows, w.out)
	w.addHashes(w.hashes)
	w.out.fail(w.addStoredHashes())
	return w.paged.Finish(dst)
}

// addStoredHashes verifies the file, because a wrong hash would make the filter hide a row.
func (w *unsizedFilterWriter) addStoredHashes() error {
	piece, checksum := w.hashes[:filterRows*hashBytes], uint32(0)
	for at := int64(0); at < w.stored; at += int64(len(piece)) {
		if n, err := w.file.ReadAt(piece, at); n < len(piece) {
			return fmt.Errorf("read the hashes for the filter: %w", err)
		}
		checksum = crc32.Update(checksum, crc32.MakeTable(crc32.Castagnoli), piece)
		w.addHashes(piece)
	}
	if checksum != w.checksum {
		return errors.New("the hashes for the filter were damaged on the disk")
	}
	return nil
}

func (w *unsizedFilterWriter) addHashes(hashes []byte) {
	for hash := range slices.Chunk(hashes, hashBytes) {
		w.paged.addHash(binary.LittleEndian.Uint64(hash))
	}
}

// close frees the temporary file.
func (w *unsizedFilterWriter) close() {
	if w.file != nil {
		_ = w.file.Close() // its content is no longer needed
	}
}
