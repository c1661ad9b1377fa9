package manifest

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// Table locates one table of a checkpoint: stream entries that are sorted by name and stored in
// blocks.
type Table struct {
	Blocks []Block // sorted by First
}

// Block is a part of a table, in a cold object of the group.
type Block struct {
	// First sorts at or before the block's first name, and after all names in earlier blocks.
	First  string
	Object uint64 // number of the object
	Offset uint64 // offset in the object's uncompressed payload
	Length uint32 // bytes, at least 1
}

// precedes reports whether the other block directly follows b in the same object.
func (b Block) precedes(other Block) bool {
	return b.Object == other.Object && b.Offset+uint64(b.Length) == other.Offset
}

// Place records where a table from TableWriter.Finish is stored: in the given object, starting at
// the given offset.
func (t *Table) Place(object, offset uint64) {
	for i := range t.Blocks {
		t.Blocks[i].Object = object
		t.Blocks[i].Offset += offset
	}
}

// Size returns the total size of the table's blocks, in bytes.
func (t *Table) Size() (size uint64) {
	for _, b := range t.Blocks {
		size += uint64(b.Length)
	}
	return size
}

// find returns the only block that can contain the given name.
func (t *Table) find(name string) (Block, bool) {
	i := t.BlockOf(name)
	if i < 0 {
		return Block{}, false
	}
	return t.Blocks[i], true
}

// These types are the JSON form of a Table. A root can have thousands of blocks, and most directly
// follow one another in the same object. To save space, such blocks form a run, which stores the
// object number and offset only once.
type (
	tableJSON struct {
		Runs []run `json:"runs"`
	}
	run struct {
		Object  uint64   `json:"object"`
		Offset  uint64   `json:"offset"` // offset of the first block
		Lengths []uint32 `json:"lengths"`
		Firsts  []string `json:"firsts"`
	}
)

var errTable = errors.New("malformed table")

// MarshalJSON implements json.Marshaler. It rejects a table that UnmarshalJSON would reject.
func (t Table) MarshalJSON() ([]byte, error) {
	out := tableJSON{Runs: []run{}}
	for i, b := range t.Blocks {
		if i == 0 || !t.Blocks[i-1].precedes(b) {
			out.Runs = append(out.Runs, run{Object: b.Object, Offset: b.Offset})
		}
		r := &out.Runs[len(out.Runs)-1]
		r.Lengths = append(r.Lengths, b.Length)
		r.Firsts = append(r.Firsts, b.First)
	}
	if err := t.check(); err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *Table) UnmarshalJSON(data []byte) error {
	var in tableJSON
	if err := json.Unmarshal(data, &in); err != nil {
		return err
	}
	*t = Table{}
	for _, r := range in.Runs {
		if len(r.Lengths) != len(r.Firsts) {
			return errTable
		}
		for i, length := range r.Lengths {
			t.Blocks = append(t.Blocks, Block{First: r.Firsts[i], Object: r.Object, Offset: r.Offset, Length: length})
			r.Offset += uint64(length)
		}
	}
	return t.check()
}

func (t *Table) check() error {
	for i, b := range t.Blocks {
		outside := b.Offset > coldobject.MaxData || uint64(b.Length) > coldobject.MaxData-b.Offset
		if outside || b.Length == 0 || i > 0 && b.First <= t.Blocks[i-1].First {
			return errTable
		}
	}
	return nil
}

// BlockSize is the size at which a table's block is full, so that the next entry starts a new
// block. A block can be smaller than this only if it is the last one, or if the next entry exceeds
// largeEntry. The later blocks of a very large table are larger (see TableWriter.scale).
const BlockSize = 64 << 10

// largeEntry is the size above which an entry has a block to itself, so that lookups of
// neighbouring entries do not fetch the large one.
const largeEntry = 4 * BlockSize

// TableWriter packs entries into the blocks of a table. The zero value is ready.
type TableWriter struct {
	blocks [][]byte // separate slices, so that a large table is not copied as it grows
	size   uint64
	table  Table
	open   bool // the last block accepts more entries
	last   string
	listed int // approximate bytes that all blocks so far take in the root
}

// Add appends a copy of a stream's entry; a nil entry is a tombstone. Names must be valid UTF-8 and
// in strictly increasing byte order. Add panics otherwise, because lookups in an unsorted table
// would miss streams.
func (w *TableWriter) Add(name string, entry []byte) {
	if name <= w.last || !utf8.ValidString(name) {
		panic(fmt.Sprintf("manifest: name %q after %q in a table", name, w.last))
	}
	if (!w.open || len(entry) > largeEntry) && w.mayBeginBlock(name) {
		first := separator(w.last, name)
		w.table.Blocks = append(w.table.Blocks, Block{First: first, Offset: w.size})
		w.listed += encodedLength(first) + blockOverhead
		w.blocks = append(w.blocks, make([]byte, 0, BlockSize+BlockSize/16))
		w.open = true
	}
	block := &w.blocks[len(w.blocks)-1]
	before := len(*block)
	*block = appendEntry(*block, name, entry)
	w.size += uint64(len(*block) - before)
	w.last = name
	w.table.Blocks[len(w.table.Blocks)-1].Length = uint32(len(*block))
	w.open = len(*block) < BlockSize*w.scale()
}

// The root holds each block's separator, which is long if names share a long prefix. To keep the
// root far below MaxRoot, a block goes on until it has blockPerByte bytes for each byte by which
// the next separator exceeds shortSeparator.
const (
	shortSeparator = 128
	blockPerByte   = 512
)

// mayBeginBlock reports whether the root can afford a block that begins with the given name.
func (w *TableWriter) mayBeginBlock(name string) bool {
	if len(w.blocks) == 0 {
		return true
	}
	return len(w.blocks[len(w.blocks)-1]) >= (encodedLength(separator(w.last, name))-shortSeparator)*blockPerByte*w.scale()
}

func encodedLength(s string) int {
	encoded, _ := json.Marshal(s) // cannot fail for a string
	return len(encoded)
}

const (
	// blockOverhead is about what a block takes in the root besides its separator.
	blockOverhead = 8
	// The blocks of a table double in size whenever it has taken another listedStep bytes of the
	// root, at most maxDoublings times.
	listedStep   = 1 << 20
	maxDoublings = 4
)

// scale returns the factor for the sizes of further blocks. A table of 8 GiB thus takes at most a
// third of MaxRoot, whatever its names are, so that the root also has room for as many changes.
// With short separators, the factor is 1 for the first 2 GiB.
func (w *TableWriter) scale() int { return 1 << min(w.listed/listedStep, maxDoublings) }

// Size returns the total size, in bytes, of the blocks that Finish would return now.
func (w *TableWriter) Size() uint64 { return w.size }

// Finish returns the blocks that were written since the last call, and their total size. The result
// t lists those blocks, with offsets relative to the first one. If no entries were added, there are
// no blocks.
//
// A large table can be written in parts: the caller may add more entries afterwards, and call
// Finish again.
func (w *TableWriter) Finish() (blocks [][]byte, size uint64, t Table) {
	blocks, size, t = w.blocks, w.size, w.table
	*w = TableWriter{last: w.last, listed: w.listed}
	return blocks, size, t
}

// separator returns the shortest prefix of name that sorts after prevName.
func separator(prevName, name string) string {
	n := 0
	for n < len(prevName) && prevName[n] == name[n] {
		n++
	}
	for n++; n < len(name) && !utf8.RuneStart(name[n]); n++ {
	}
	return name[:n]
}

// appendEntry appends a stream's name and entry to b, each preceded by its length as a uvarint. The
// entry's length is stored plus one, so that 0 can mark a tombstone (a nil entry).
func appendEntry(b []byte, name string, entry []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(name)))
	b = append(b, name...)
	if entry == nil {
		return binary.AppendUvarint(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(entry))+1)
	return append(b, entry...)
}

// readBlock returns the bytes of a block, with several reads if it exceeds coldobject.MaxRead.
func readBlock(ctx context.Context, b objstore.Store, r *coldobject.Reader, group uint32, at Block) (data []byte, err error) {
	id := coldobject.ID{Group: group, Object: at.Object}
	src := objstore.Source{Store: b, Key: id.Key()}
	for left := uint64(at.Length); left > 0; left = uint64(at.Length) - uint64(len(data)) {
		offset, n := at.Offset+uint64(len(data)), min(left, coldobject.MaxRead)
		parts, err := r.Read(ctx, src, id, offset, n, make([]byte, coldobject.Space(offset, n)))
		if err != nil {
			return nil, fmt.Errorf("read a table: %w", err)
		}
		data = slices.Grow(data, int(n))
		for _, part := range parts {
			data = append(data, part...)
		}
	}
	return data, nil
}

// entries iterates over the stream entries in one or more blocks of a table. It verifies no
// checksum, because the bytes were already verified when they were read from the cold object.
type entries struct {
	rest  []byte
	name  string // initially empty, which sorts before all names
	entry []byte // nil for a tombstone; shares the block's memory
	err   error
}

// next goes to the next entry and reports whether there is one.
func (e *entries) next() bool {
	if len(e.rest) == 0 {
		return false
	}
	last := e.name
	e.name = string(e.take(0))
	e.entry = nil
	if e.err == nil && len(e.rest) > 0 && e.rest[0] == 0 {
		e.rest = e.rest[1:]
	} else {
		e.entry = e.take(1)
	}
	if e.err == nil && e.name <= last {
		e.fail()
	}
	return e.err == nil
}

// take decodes the next byte string in e.rest, and advances past it. The string is preceded by a
// varint, whose value is the string's length plus bias. For a name, bias is 0. For a stream entry
// it is 1, because the varint 0 marks a tombstone there.
func (e *entries) take(bias uint64) []byte {
	length, n := binary.Uvarint(e.rest)
	if n <= 0 || length < bias || length-bias > uint64(len(e.rest)-n) {
		e.fail()
		return nil
	}
	end := n + int(length-bias)
	taken := e.rest[n:end:end]
	e.rest = e.rest[end:]
	return taken
}

func (e *entries) fail() {
	e.rest, e.err = nil, fmt.Errorf("%w: a block of a table after %q", ErrDamaged, e.name)
}

// find returns the entry of a name, which is nil for a tombstone. found is false if the name is
// absent.
func (e *entries) find(name string) (entry []byte, found bool) {
	for e.next() && e.name <= name {
		if e.name == name {
			return e.entry, true
		}
	}
	return nil, false
}
