package coldobject

import (
	"encoding/binary"
	"fmt"
	"math"
)

// A compressed object (format version 3) begins with a block table, from which readers compute
// where each block is stored. The table consists of:
//   - a header, in the same format as a block's header;
//   - the total size of the object's uncompressed payload, in 4 bytes;
//   - for each block, the stored length of its payload minus one, in 2 bytes.
const (
	tableBlock = math.MaxUint32 // stands in for a block number in the block table's checksum
	tableFixed = 4              // size of the table's field for the total payload size

	// HeadSize is how many leading bytes suffice to decode the layout of any object.
	HeadSize = headerSize + tableFixed + 2*MaxData/BlockSize
)

// layout holds the positions of an object's blocks. It is immutable. The zero value describes an
// uncompressed (version 2) object. There, a block's position follows from its number, because all
// blocks but the last have the same size.
type layout struct {
	data   uint64   // total uncompressed payload, in bytes
	starts []uint32 // position of each block, then the end of the last
}

func (l layout) compressed() bool { return l.starts != nil }

// layoutMemory is roughly how many bytes of memory a cached layout takes, not counting the elements
// of layout.starts.
const layoutMemory = 192

// Memory implements lru.Sized.
func (l layout) Memory() int { return layoutMemory + 4*len(l.starts) }

// storedRange takes the range [offset, offset+length) of the uncompressed payload, and returns
// which bytes of the stored object hold that range's blocks. For an uncompressed object it assumes
// that all blocks are full, so the result may reach beyond the object's last block.
func (l layout) storedRange(offset, length uint64) (from, size int64) {
	if !l.compressed() {
		return blockStart(offset / BlockSize), int64(Space(offset, length))
	}
	blocks := uint64(len(l.starts) - 1)
	first, end := min(offset/BlockSize, blocks), min(blocksOf(offset+length), blocks)
	return int64(l.starts[first]), int64(l.starts[end] - l.starts[first])
}

// encodeTable returns the block table with which a compressed object begins. Its arguments include
// two kinds of sizes, both in bytes:
//   - data is the size of the object's whole payload before compression.
//   - lengths[i] is the size of block i's payload as it is stored.
func encodeTable(id ID, data uint64, lengths []int) []byte {
	b := make([]byte, headerSize, headerSize+tableFixed+2*len(lengths))
	b = binary.LittleEndian.AppendUint32(b, uint32(data))
	for _, length := range lengths {
		b = binary.LittleEndian.AppendUint16(b, uint16(length-1))
	}
	sealBlock(b, id, tableBlock, versionZstd, len(b)-headerSize, checksum(b[headerSize:]))
	return b
}

// decodeLayout returns an object's layout, given the object's first bytes. The format version in
// the first header tells whether the object is compressed.
//
// For a compressed object (version 3), decodeLayout verifies and decodes the block table. Later
// versions begin with such a block too, and give formats.ErrNewer. Any other object is taken to be
// uncompressed (version 2), and gets the zero layout. It has no block table, so nothing is verified
// here; its blocks are verified when they are read.
func decodeLayout(head []byte, id ID) (layout, error) {
	if len(head) < headerSize || versionOf(head) < versionZstd {
		return layout{}, nil
	}
	table, err := openBlock(head, id, tableBlock, versionZstd)
	if err != nil {
		return layout{}, corrupt(id, 0, err)
	}
	l, err := decodeTable(table)
	if err != nil {
		return layout{}, corrupt(id, 0, err)
	}
	return l, nil
}

func decodeTable(table []byte) (layout, error) {
	if len(table) < tableFixed {
		return layout{}, fmt.Errorf("%w: block table of %d bytes", ErrFormat, len(table))
	}
	data, lengths := uint64(binary.LittleEndian.Uint32(table)), table[tableFixed:]
	if data > MaxData || uint64(len(lengths)) != 2*blocksOf(data) {
		return layout{}, fmt.Errorf("%w: block table of %d bytes for %d of data", ErrFormat, len(table), data)
	}
	at := uint32(headerSize + len(table))
	starts := append(make([]uint32, 0, len(lengths)/2+1), at)
	for ; len(lengths) > 0; lengths = lengths[2:] {
		at += headerSize + uint32(binary.LittleEndian.Uint16(lengths)) + 1
		starts = append(starts, at)
	}
	return layout{data, starts}, nil
}
