package manifest

import (
	"encoding/binary"
	"fmt"
	"unicode/utf8"
)

// BlockSize is how many bytes a block of a table has at least, except for the last one.
const BlockSize = 64 << 10

// TableWriter packs entries into the blocks of a table. The zero value is ready.
type TableWriter struct {
	blocks [][]byte // apart, so that a large table needs no room to grow
	size   uint64
	table  Table
	open   bool // the last block takes more
	last   string
}

// Add appends a copy of the entry of a stream; a nil one is a tombstone. Names are UTF-8, and each
// comes after all earlier ones in the order of bytes; Add panics otherwise, for a table out
// of order hides streams.
func (w *TableWriter) Add(name string, entry []byte) {
	if name <= w.last || !utf8.ValidString(name) {
		panic(fmt.Sprintf("manifest: name %q after %q in a table", name, w.last))
	}
	if !w.open {
		w.table.Blocks = append(w.table.Blocks, Block{First: separator(w.last, name), Offset: w.size})
		w.blocks = append(w.blocks, make([]byte, 0, BlockSize+BlockSize/16))
		w.open = true
	}
	block := &w.blocks[len(w.blocks)-1]
	before := len(*block)
	*block = appendEntry(*block, name, entry)
	w.size += uint64(len(*block) - before)
	w.last = name
	w.table.Blocks[len(w.table.Blocks)-1].Length = uint32(len(*block))
	w.open = len(*block) < BlockSize
}

// Finish returns the table's blocks, their size together, and the table, with offsets in these bytes.
// A table without entries has no blocks.
func (w *TableWriter) Finish() (blocks [][]byte, size uint64, t Table) {
	return w.blocks, w.size, w.table
}

// separator returns the shortest text that is after last and not after name.
func separator(last, name string) string {
	n := 0
	for n < len(last) && last[n] == name[n] {
		n++
	}
	for n++; n < len(name) && !utf8.RuneStart(name[n]); n++ {
	}
	return name[:n]
}

// appendEntry writes the length of the name, the name, the length of the entry plus one
// (0 for a tombstone), and the entry.
func appendEntry(b []byte, name string, entry []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(name)))
	b = append(b, name...)
	if entry == nil {
		return binary.AppendUvarint(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(entry))+1)
	return append(b, entry...)
}
