package index

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/cockroachdb/pebble/v2/sstable/block"

	"ursula/core/base/bitflip"
	"ursula/core/storage/vfs"
)

// The layout of an sstable, as far as it is needed without the table's metadata. Blocks follow one
// another from the start of the file, those of rows first. Each ends with a byte that names its
// compression, and the masked CRC32C of the block and that byte.
const (
	checksumMask = 0xa282ead8
	// rowsSignature is at rowsSignatureAt in a block of rows: the upper half of its longest key's
	// length, its version, and its number of columns. Snappy keeps it as a literal, after at most
	// snappyPrefix more bytes.
	rowsSignature   = "\x00\x00\x01\x07\x00"
	rowsSignatureAt = 2
	snappyPrefix    = 8
	// maxBlock bounds a block. maxGuessedBlock bounds one whose start is not known.
	maxBlock        = 64 << 20
	maxGuessedBlock = 1 << 20
)

func mask(crc uint32) uint32      { return bits.RotateLeft32(crc, -15) + checksumMask }
func unmask(masked uint32) uint32 { return bits.RotateLeft32(masked-checksumMask, 15) }

func hasRows(data []byte) bool {
	return len(data) > rowsSignatureAt && bytes.HasPrefix(data[rowsSignatureAt:], []byte(rowsSignature))
}

// blockFile reads single blocks of a table. It records the first I/O error, which must not be
// mistaken for corruption.
type blockFile struct {
	file vfs.File
	size int64
	err  error
}

// ReadAt implements io.ReaderAt.
func (f *blockFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(p, offset)
	if err != nil && err != io.EOF && f.err == nil {
		f.err = err
	}
	return n, err
}

// Close implements io.Closer. The file belongs to the caller.
func (f *blockFile) Close() error { return nil }

// read returns the content of a block, or nil if it is damaged. With correct it undoes one flipped
// bit.
func (f *blockFile) read(h block.Handle, correct bool) (data []byte, corrected bool) {
	if h.Length == 0 || h.Length > maxBlock {
		return nil, false
	}
	raw := make([]byte, h.Length+block.TrailerLen)
	if n, _ := f.ReadAt(raw, int64(h.Offset)); n < len(raw) {
		return nil, false
	}
	checked, stored := raw[:h.Length+1], binary.LittleEndian.Uint32(raw[h.Length+1:])
	computed := crc32.Checksum(checked, crc32.MakeTable(crc32.Castagnoli))
	corrected = mask(computed) != stored
	if corrected && !correct {
		return nil, false
	}
	if _, inChecksum := bitflip.Between(stored, mask(computed)); corrected && !inChecksum {
		flip, found := bitflip.Locate(unmask(stored), computed, len(checked))
		if !found {
			return nil, false
		}
		flip.Flip(checked)
	}
	return decompress(block.CompressionIndicator(raw[h.Length]), raw[:h.Length]), corrected
}

func decompress(how block.CompressionIndicator, stored []byte) []byte {
	if how == block.NoCompressionIndicator {
		return stored
	}
	if how != block.SnappyCompressionIndicator {
		return nil
	}
	n, err := block.DecompressedLen(how, stored)
	if err != nil || n > maxBlock {
		return nil
	}
	data := make([]byte, n)
	if block.DecompressInto(how, stored, data) != nil {
		return nil
	}
	return data
}

// scan finds the blocks of rows by their checksums. An empty handle marks a damaged range that may
// have held more blocks.
func (f *blockFile) scan() (blocks []block.Handle) {
	for offset := int64(0); ; {
		h, found := f.blockAt(offset, maxBlock)
		if !found {
			blocks = append(blocks, block.Handle{})
			if f.err != nil {
				return blocks
			}
			if h, found = f.blockAfter(offset); !found {
				return blocks
			}
		}
		if data, _ := f.read(h, false); !hasRows(data) { // the metadata begins
			return blocks
		}
		blocks, offset = append(blocks, h), int64(h.Offset+h.Length+block.TrailerLen)
	}
}

// blockAt returns the intact block of at most limit bytes that begins at an offset.
func (f *blockFile) blockAt(offset, limit int64) (_ block.Handle, found bool) {
	in, table := bufio.NewReader(io.NewSectionReader(f, offset, limit)), crc32.MakeTable(crc32.Castagnoli)
	for length, crc := uint64(0), uint32(0); ; length++ {
		trailer, err := in.Peek(block.TrailerLen)
		if err != nil {
			return block.Handle{}, false
		}
		crc = crc32.Update(crc, table, trailer[:1])
		if length > 0 && mask(crc) == binary.LittleEndian.Uint32(trailer[1:]) {
			return block.Handle{Offset: uint64(offset), Length: length}, true
		}
		_, _ = in.Discard(1) // it is buffered
	}
}

// blockAfter returns the first intact block of rows that begins after an offset.
func (f *blockFile) blockAfter(offset int64) (_ block.Handle, found bool) {
	in := bufio.NewReader(io.NewSectionReader(f, offset, f.size))
	for at := offset; ; at++ {
		next, err := in.Peek(len(rowsSignature))
		if err != nil {
			return block.Handle{}, false
		}
		if string(next) == rowsSignature {
			for start := at - rowsSignatureAt; start > offset && start >= at-rowsSignatureAt-snappyPrefix; start-- {
				if h, found := f.blockAt(start, maxGuessedBlock); found {
					return h, true
				}
			}
		}
		_, _ = in.Discard(1) // it is buffered
	}
}
