package raftsnap

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"ursula/core/base/formats"
	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

// The file format, in bytes (docs/internals/formats/snapshot.md):
//
//	0   8  magic "URSSTORE"
//	8   4  version, 1
//	12  4  length of the description
//	16  n  description
//	    4  CRC32C of everything so far
//	then blocks: 4 length, 4 CRC32C of length and payload, payload;
//	a block of length 0 ends the file.
const (
	magic       = "URSSTORE"
	version     = 1
	fixedHeader = 16
	blockHeader = 8
	blockBytes  = 256 << 10
	maxMeta     = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrCorrupt says that a snapshot's bytes are not those that were written.
var ErrCorrupt = errors.New("snapshot is corrupted")

// CorruptionError gives the offset of a damaged header or block. It wraps ErrCorrupt.
type CorruptionError struct {
	File   string
	Offset int64
}

func (e *CorruptionError) Error() string {
	return fmt.Sprintf("%v: %s at offset %d: %s", ErrCorrupt, e.File, e.Offset, formats.Remedy)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptionError) Unwrap() error { return ErrCorrupt }

// contentSize returns the payload size, given the total size of the blocks. All but the last are
// full, and an empty one follows. For a damaged file the result is arbitrary; reading detects the
// damage.
func contentSize(blocks int64) int64 {
	const full = blockHeader + blockBytes
	blocks = max(0, blocks-blockHeader)
	return blocks/full*blockBytes + max(0, blocks%full-blockHeader)
}

func encodeHeader(meta []byte) []byte {
	b := append(make([]byte, 0, fixedHeader+len(meta)+4), magic...)
	b = binary.LittleEndian.AppendUint32(b, version)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(meta)))
	b = append(b, meta...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// sealBlock fills in the header of a block whose payload begins at blockHeader.
func sealBlock(b []byte) {
	binary.LittleEndian.PutUint32(b, uint32(len(b)-blockHeader))
	binary.LittleEndian.PutUint32(b[4:], blockSum(b))
}

func blockSum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:4], castagnoli), castagnoli, b[blockHeader:])
}

// Writer writes one snapshot. It is not safe for concurrent use. Call exactly one of Commit and
// Abort.
type Writer struct {
	store  *Store
	file   vfs.File
	job    *pacer.Job
	draft  string // the temporary name
	id     string
	offset int64
	block  []byte
	err    error
}

func newWriter(s *Store, f vfs.File, draft, id string, meta []byte) *Writer {
	w := &Writer{store: s, file: f, draft: draft, id: id, job: s.Pacer.Begin(pacer.Snapshot, s.Size(), nil)}
	w.put(encodeHeader(meta))
	w.block = make([]byte, blockHeader) // grows, since many snapshots are small
	return w
}

// ID returns the snapshot's id, as used by List and Open.
func (w *Writer) ID() string { return w.id }

// Write adds to the snapshot. After an error all further writes fail.
func (w *Writer) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 && w.err == nil {
		n := min(len(p), blockHeader+blockBytes-len(w.block))
		w.block = append(w.block, p[:n]...)
		p, written = p[n:], written+n
		if len(w.block) == blockHeader+blockBytes {
			w.flush()
		}
	}
	return written, w.err
}

// Size is how many bytes were written to the file so far.
func (w *Writer) Size() int64 { return w.offset }

// Commit makes the snapshot durable and then visible. After an error other than ErrLeftover it is
// not visible, though the next process may find it.
func (w *Writer) Commit() error {
	defer w.end()
	if len(w.block) > blockHeader {
		w.flush()
	}
	w.flush() // the empty block that ends the file
	if w.err == nil {
		w.err = w.file.Sync()
	}
	if err := errors.Join(w.err, w.file.Close()); err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), w.store.fs.Remove(w.draft))
	}
	return w.store.publish(w.draft, w.id)
}

// Abort discards the snapshot.
func (w *Writer) Abort() error {
	defer w.end()
	return errors.Join(w.file.Close(), w.store.fs.Remove(w.draft))
}

func (w *Writer) end() {
	w.job.End()
	w.store.drafts.Delete(w.draft)
}

func (w *Writer) flush() {
	sealBlock(w.block)
	w.put(w.block)
	w.block = w.block[:blockHeader]
}

func (w *Writer) put(b []byte) {
	if w.err != nil {
		return
	}
	n, err := w.job.WriteAt(w.file, b, w.offset)
	w.offset, w.err = w.offset+int64(n), err
}

// reader verifies a snapshot block by block.
type reader struct {
	file   vfs.File
	name   string
	offset int64
	buf    []byte
	block  []byte // verified and not yet returned
	err    error  // what ended the reading, io.EOF included
}

func (r *reader) header() ([]byte, error) {
	fixed, err := r.readFull(make([]byte, fixedHeader), 0)
	if err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint32(fixed[12:])
	if string(fixed[:8]) != magic || n > maxMeta {
		return nil, &CorruptionError{File: r.name}
	}
	rest, err := r.readFull(make([]byte, n+4), 0)
	if err != nil {
		return nil, err
	}
	meta := rest[:n]
	sum := crc32.Update(crc32.Checksum(fixed, castagnoli), castagnoli, meta)
	if sum != binary.LittleEndian.Uint32(rest[n:]) {
		return nil, &CorruptionError{File: r.name}
	}
	if v := binary.LittleEndian.Uint32(fixed[8:]); v != version {
		return nil, cmp.Or(formats.Check("snapshot "+r.name, v, version),
			fmt.Errorf("snapshot %s has format version %d; this build reads %d", r.name, v, version))
	}
	return meta, nil
}

// Read implements io.Reader. After an error all further reads fail the same way.
func (r *reader) Read(p []byte) (int, error) {
	if len(r.block) == 0 && r.err == nil {
		r.err = r.next()
	}
	if r.err != nil {
		return 0, r.err
	}
	n := copy(p, r.block)
	r.block = r.block[n:]
	return n, nil
}

// Close implements io.Closer.
func (r *reader) Close() error { return r.file.Close() }

// next reads and verifies one block. It returns io.EOF at the final, empty block.
func (r *reader) next() error {
	at := r.offset
	r.buf = slices.Grow(r.buf[:0], blockHeader)
	head, err := r.readFull(r.buf[:blockHeader], at)
	if err != nil {
		return err
	}
	n := binary.LittleEndian.Uint32(head)
	if n > blockBytes {
		return &CorruptionError{File: r.name, Offset: at}
	}
	r.buf = slices.Grow(head, int(n))
	if _, err := r.readFull(r.buf[blockHeader:blockHeader+n], at); err != nil {
		return err
	}
	if blockSum(r.buf[:blockHeader+n]) != binary.LittleEndian.Uint32(head[4:]) {
		return &CorruptionError{File: r.name, Offset: at}
	}
	if n == 0 {
		return io.EOF
	}
	r.block = r.buf[blockHeader : blockHeader+n]
	return nil
}

// readFull fills b from the file. A short file is corrupt, because it was synced before it was
// renamed into place. part is the offset of the current header or block, for the error.
func (r *reader) readFull(b []byte, part int64) ([]byte, error) {
	n, err := r.file.ReadAt(b, r.offset)
	if n < len(b) {
		if errors.Is(err, io.EOF) {
			return nil, &CorruptionError{File: r.name, Offset: part}
		}
		return nil, fmt.Errorf("read snapshot %s: %w", r.name, err)
	}
	r.offset += int64(n)
	return b, nil
}
