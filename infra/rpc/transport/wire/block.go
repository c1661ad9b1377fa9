package wire

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// A block begins with a varint: twice the length of the rest, plus one if it is packed (compressed)
// rather than stored (verbatim).
const (
	maxBlockHeader = 3
	maxStored      = 1<<(7*maxBlockHeader-1) - 1
	sumSize        = 4
	// Content grows by the checksum and the start of a sequence, and by one byte in 139 with the
	// least compact packing that the format allows a peer.
	maxPackedBlock = MaxPacked + 256
)

// BlockWriter sends each write at once, as a block. Small ones are packed: they refer to earlier
// packed blocks for what they repeat. After an error all writes fail, because the receiver lacks a
// part of the history.
type BlockWriter struct {
	to      io.Writer
	version byte
	paused  func() bool
	bypass  bypass
	packer  *packer // nil until it is needed
	block   []byte
	err     error
}

// NewBlockWriter returns a writer of blocks of a version to w. It packs nothing while paused
// returns true. paused may be nil.
func NewBlockWriter(w io.Writer, version byte, paused func() bool) *BlockWriter {
	return &BlockWriter{to: w, version: version, paused: paused}
}

// Write implements io.Writer. It compresses b if that is likely to be worthwhile.
func (w *BlockWriter) Write(b []byte) (int, error) {
	if len(b) == 0 || len(b) > MaxPacked || w.bypass.active() || w.paused != nil && w.paused() {
		w.bypass.stored(len(b))
		return w.Store(b)
	}
	if w.packer == nil {
		w.packer = newPacker(w.version)
	}
	// The header's length is not known yet, so reserve the maximum and right-align it afterwards.
	var header [maxBlockHeader]byte
	block := binary.LittleEndian.AppendUint32(append(w.block[:0], header[:]...), crc32.Checksum(b, castagnoli()))
	w.block = w.packer.pack(block, b)
	n := binary.PutUvarint(header[:], uint64(len(w.block)-maxBlockHeader)<<1|1)
	block = w.block[maxBlockHeader-n:]
	copy(block, header[:n])
	w.bypass.packed(len(b), len(block))
	w.send(block)
	if w.err != nil {
		return 0, w.err
	}
	return len(b), nil
}

// Store writes b uncompressed. It stays out of the history, so its content affects no block's size.
func (w *BlockWriter) Store(b []byte) (n int, err error) {
	for n < len(b) && w.err == nil {
		part := b[n:min(len(b), n+maxStored)]
		w.block = binary.AppendUvarint(w.block[:0], uint64(len(part))<<1)
		// The header shares a write with the beginning, which is all of a small block.
		joined := min(len(part), MaxPacked-len(w.block))
		w.block = append(w.block, part[:joined]...)
		w.send(w.block)
		w.send(part[joined:])
		if w.err == nil {
			n += len(part)
		}
	}
	return n, w.err
}

func (w *BlockWriter) send(b []byte) {
	if w.err == nil && len(b) > 0 {
		_, w.err = w.to.Write(b)
	}
}

// BlockReader reads the content of blocks. It can go on after an error of its source, such as a
// timeout, but not after a malformed block.
type BlockReader struct {
	from     *bufio.Reader
	version  byte
	history  *history // nil until it is needed
	unpacked []byte   // the rest of a packed block
	stored   int      // the rest of a stored block, which is still in from
	err      error
}

// NewBlockReader returns a reader of the blocks of a version in r.
func NewBlockReader(r io.Reader, version byte) *BlockReader {
	return &BlockReader{from: bufio.NewReaderSize(r, maxBlockHeader+maxPackedBlock), version: version}
}

// Read implements io.Reader.
func (r *BlockReader) Read(b []byte) (n int, err error) {
	for len(r.unpacked) == 0 && r.stored == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	if r.stored > 0 {
		n, err = r.from.Read(b[:min(len(b), r.stored)])
		r.stored -= n
		return n, err
	}
	n = copy(b, r.unpacked)
	r.unpacked = r.unpacked[n:]
	return n, nil
}

// next takes the header of a stored block from the source, or a whole packed block, or nothing.
func (r *BlockReader) next() error {
	if r.err != nil {
		return r.err
	}
	var header uint64
	var n int
	for want := 1; n == 0 && want <= maxBlockHeader; want++ {
		b, err := r.from.Peek(want)
		if err != nil {
			return err
		}
		header, n = binary.Uvarint(b)
	}
	size, packed := int(header>>1), header&1 != 0
	if size == 0 || packed && (size <= sumSize || size > maxPackedBlock) {
		r.err = fmt.Errorf("%w: length of a block", ErrMalformed)
		return r.err
	}
	if !packed {
		r.stored = size
		_, _ = r.from.Discard(n) // cannot fail after Peek
		return nil
	}
	b, err := r.from.Peek(n + size)
	if err != nil {
		return err
	}
	r.unpacked, r.err = r.unpack(b[n:])
	_, _ = r.from.Discard(len(b))
	return r.err
}

// unpack verifies the content too. The checksum of a frame is not enough: a damaged copy can yield
// an intact earlier frame.
func (r *BlockReader) unpack(block []byte) ([]byte, error) {
	if r.history == nil {
		r.history = newHistory(r.version)
	}
	content, err := r.history.unpack(block[sumSize:])
	if err == nil && crc32.Checksum(content, castagnoli()) != binary.LittleEndian.Uint32(block) {
		return nil, fmt.Errorf("%w: checksum of a block", ErrMalformed)
	}
	return content, err
}
