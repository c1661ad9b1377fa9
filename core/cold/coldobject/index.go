package coldobject

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
	"strings"

	"ursula/core/stream"
)

// Entry describes one range of an object.
type Entry struct {
	Name   stream.Name
	ID     uint64 // incarnation of the stream
	From   uint64
	To     uint64
	Offset uint64 // where From lies in the object's logical sequence

	ends  []byte    // encoded; shares the index's memory
	marks []endMark // in ends
}

// Index is the decoded index of an object. It is immutable and may be used
// concurrently. The tables of record ends stay encoded until they are asked
// for, so that an index takes little more memory than its encoded form.
type Index struct {
	entries []Entry // in the order of compare, none overlapping the next
	memory  int
}

// entryMemory is about what an Entry takes beside its name and ends.
const entryMemory = 120

// Entries returns the ranges, ordered by name, incarnation and offset. The
// caller must not change them.
func (x *Index) Entries() []Entry { return x.entries }

// Memory is about how many bytes of memory the index holds.
func (x *Index) Memory() int { return x.memory }

// Find returns the range of a stream that has the byte at an offset in the object. A read plan
// names that place; the stream's incarnation may have another number since.
func (x *Index) Find(name stream.Name, offset uint64) (Entry, bool) {
	first := sort.Search(len(x.entries), func(i int) bool { return x.entries[i].Name >= name })
	for _, e := range x.entries[first:] {
		if e.Name != name {
			break
		}
		if e.Offset <= offset && offset-e.Offset < e.To-e.From {
			return e, true
		}
	}
	return Entry{}, false
}

// After returns the part of an entry from an offset of the stream on. It does not keep the index in memory.
func (e Entry) After(from uint64) Entry {
	e.Name, e.ends = stream.Name(strings.Clone(string(e.Name))), bytes.Clone(e.ends)
	if from > e.From {
		ends := slices.Collect(e.Ends(from, e.To))
		e.Offset, e.From = e.Offset+from-e.From, from
		e.ends, _ = encodeEnds(from, e.To, ends) // they come from an index, which is valid
		e.marks = nil
	}
	return e
}

// compare orders entries by name, incarnation and offset.
func (e Entry) compare(other Entry) int {
	if c := strings.Compare(string(e.Name), string(other.Name)); c != 0 {
		return c
	}
	if e.ID != other.ID {
		return compareUint(e.ID, other.ID)
	}
	return compareUint(e.From, other.From)
}

// before says that e is ordered before other and does not overlap it.
func (e Entry) before(other Entry) bool {
	same := e.Name == other.Name && e.ID == other.ID
	return e.compare(other) < 0 && (!same || e.To <= other.From)
}

func compareUint(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func encodeIndex(entries []Entry) []byte {
	var b []byte
	for _, e := range entries {
		b = binary.AppendUvarint(b, uint64(len(e.Name)))
		b = append(b, e.Name...)
		b = binary.AppendUvarint(b, e.ID)
		b = binary.AppendUvarint(b, e.From)
		b = binary.AppendUvarint(b, e.To-e.From)
		b = binary.AppendUvarint(b, e.Offset)
		b = binary.AppendUvarint(b, uint64(len(e.ends)))
		b = append(b, e.ends...)
	}
	return b
}

// decodeIndex takes an index apart. Entries share the memory of b. Nothing is
// allocated beyond what the bytes that are there can hold.
func decodeIndex(b []byte, ranges int, data uint64) (*Index, error) {
	if ranges > len(b)/minEntry {
		return nil, fmt.Errorf("%w: %d ranges in %d bytes", ErrFormat, ranges, len(b))
	}
	x := &Index{entries: make([]Entry, 0, ranges), memory: len(b) + ranges*entryMemory}
	d := decoder{rest: b}
	for range ranges {
		e := d.entry()
		if d.failed || e.To > stream.MaxOffset || e.Offset+(e.To-e.From) > data {
			return nil, fmt.Errorf("%w: range %d", ErrFormat, len(x.entries))
		}
		if n := len(x.entries); n > 0 && !x.entries[n-1].before(e) {
			return nil, fmt.Errorf("%w: range %d is out of order", ErrFormat, n)
		}
		e.marks = markEnds(e.From, e.ends)
		x.memory += len(e.Name) + cap(e.marks)*markMemory
		x.entries = append(x.entries, e)
	}
	if len(d.rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes after the last range", ErrFormat, len(d.rest))
	}
	return x, nil
}
