package coldobject

import (
	"encoding/binary"
	"fmt"
	"math"
)

// A compressed (version 3) object begins with its block table, which has the same kind of header as a block. The table
// holds the object's total uncompressed payload size. One number per block follows: the length of the block's stored
// payload, minus one.
const (
	tableBlock = math.MaxUint32 // pseudo block number, used in the block table's checksum
	tableFixed = 4              // size of the field that precedes the block lengths

	// HeadSize is how many leading bytes suffice to decode the layout of any object.
	HeadSize = headerSize + tableFixed + 2*MaxData/BlockSize
)

// layout holds the positions of an object's blocks. It is immutable. The zero value describes an uncompressed (version
// 2) object. There, a block's position follows from its number, because all blocks but the last have the same size.
type layout struct {
	data   uint64   // total uncompressed payload, in bytes
	starts []uint32 // position of each block, then the end of the last
}

func (l layout) compressed() bool { return l.starts != nil }

// layoutMemory is the approximate size of a cached layout without its slice of block positions.
const layoutMemory = 192

// Memory implements lru.Sized.
func (l layout) Memory() int { return layoutMemory + 4*len(l.starts) }

// place returns the position and size, in the stored object, of the blocks that hold the logical bytes [offset,
// offset+length). In version 2, the last block may be shorter than reported.
func (l layout) place(offset, length uint64) (from, size int64) {
	if !l.compressed() {
		return blockStart(offset / BlockSize), int64(Space(offset, length))
	}
	blocks := uint64(len(l.starts) - 1)
	first, end := min(offset/BlockSize, blocks), min(blocksOf(offset+length), blocks)
	return int64(l.starts[first]), int64(l.starts[end] - l.starts[first])
}

// encodeTable returns the block table with which a compressed object begins. The data argument is the object's total
// uncompressed payload size. The lengths are those of each block's payload as stored.
func encodeTable(id ID, data uint64, lengths []int) []byte {
	b := make([]byte, headerSize, headerSize+tableFixed+2*len(lengths))
	b = binary.LittleEndian.AppendUint32(b, uint32(data))
	for _, length := range lengths {
		b = binary.LittleEndian.AppendUint16(b, uint16(length-1))
	}
	sealBlock(b, id, tableBlock, versionZstd, len(b)-headerSize, checksum(b[headerSize:]))
	return b
}

// decodeLayout returns an object's layout, given the object's first bytes. If the first header says version 3, it
// verifies and decodes the block table. Otherwise it assumes version 2, which has no block table, and returns the zero
// layout without any check. The blocks of such an object are verified when they are read.
func decodeLayout(head []byte, id ID) (layout, error) {
	if len(head) < headerSize || versionOf(head) != versionZstd {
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
