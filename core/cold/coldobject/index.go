package coldobject

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sort"
	"strings"

	"ursula/core/stream"
)

// Entry is an element of an object's index. It says where the object stores the bytes [From, To) of
// one stream.
type Entry struct {
	Name   stream.Name
	ID     uint64 // the stream's incarnation, which tells apart streams that have had the same name
	From   uint64
	To     uint64
	Offset uint64 // where the byte at From is in the object's uncompressed payload

	ends  []byte    // encoded record ends; shares the index's memory
	marks []endMark // points in ends from which decoding can start, to skip the earlier record ends
}

// Index lists the stream ranges in one cold object. It is the decoded form of the index at the
// object's end, and is unrelated to the stream index on a node's disk. It is immutable and may be
// used concurrently. Each Entry's record ends are decoded only on demand, so an Index takes little
// more memory than its encoded form.
type Index struct {
	entries []Entry // sorted by Entry.compare; they do not overlap
	memory  int
	footer  footer
}

// entryMemory is the approximate size of an Entry in memory, in bytes. It excludes the stream's
// name and the list of record ends.
const entryMemory = 120

// Entries returns one Entry for each range in the object, ordered by stream name, incarnation and
// start position (From). The caller must not change them.
func (x *Index) Entries() []Entry { return x.entries }

// Memory returns the approximate size of the index in memory, in bytes.
func (x *Index) Memory() int { return x.memory }

// Find returns the Entry of the named stream whose bytes include the byte at the given offset. This
// is not a stream offset: it counts bytes from the start of the object's uncompressed payload.
//
// The name and the offset suffice to identify the entry. Find must not compare incarnations. A
// restore can give a stream a new incarnation, while the objects that hold its bytes still record
// the old one.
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

// After returns a copy of the entry that omits the bytes before the given stream position. The
// result shares no memory with the index.
func (e Entry) After(from uint64) Entry {
	e.Name, e.ends = stream.Name(strings.Clone(string(e.Name))), bytes.Clone(e.ends)
	if from > e.From {
		// This cannot fail: the ends come from a validated index.
		ends, _ := appendEnds(nil, from, e.To, e.Ends(from, e.To))
		e.Offset, e.From = e.Offset+from-e.From, from
		e.ends, e.marks = ends, nil
	}
	return e
}

// Before returns the entry without the bytes from the given stream position on.
func (e Entry) Before(to uint64) Entry {
	if to < e.To {
		// This cannot fail: the ends come from a validated index.
		e.ends, _ = appendEnds(nil, e.From, to, e.Ends(e.From, to))
		e.To, e.marks = to, nil
	}
	return e
}

// compare orders entries by stream name, then by incarnation, then by start position (From).
func (e Entry) compare(other Entry) int {
	if c := strings.Compare(string(e.Name), string(other.Name)); c != 0 {
		return c
	}
	if e.ID != other.ID {
		return compareUint(e.ID, other.ID)
	}
	return compareUint(e.From, other.From)
}

// before reports whether e sorts before other and does not overlap it.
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

// decodeIndex decodes an index with the given number of ranges, for an object with the given
// payload size. The entries share the memory of b. A corrupt number of ranges cannot cause a huge
// allocation, because it is first checked against len(b).
func decodeIndex(b []byte, ranges int, data uint64) (*Index, error) {
	if ranges > len(b)/minEntry {
		return nil, fmt.Errorf("%w: %d ranges in %d bytes", ErrFormat, ranges, len(b))
	}
	x := &Index{entries: make([]Entry, 0, ranges), memory: len(b) + ranges*entryMemory}
	d := stream.NewDecoder(b)
	for range ranges {
		e, valid := decodeEntry(&d, data)
		if !valid {
			return nil, fmt.Errorf("%w: range %d", ErrFormat, len(x.entries))
		}
		if n := len(x.entries); n > 0 && !x.entries[n-1].before(e) {
			return nil, fmt.Errorf("%w: range %d is out of order", ErrFormat, n)
		}
		e.marks = markEnds(e.From, e.ends)
		x.memory += len(e.Name) + cap(e.marks)*markMemory
		x.entries = append(x.entries, e)
	}
	if len(d.Rest()) > 0 {
		return nil, fmt.Errorf("%w: %d bytes after the last range", ErrFormat, len(d.Rest()))
	}
	return x, nil
}

// minEntry is the minimum size of an encoded Entry in bytes. An Entry has a name of at least one
// byte, and six varints of at least one byte each.
const minEntry = 7

// decodeEntry decodes an entry, and reports whether it is valid in an object with the given payload
// size.
func decodeEntry(d *stream.Decoder, data uint64) (e Entry, valid bool) {
	name := d.Bytes()
	e.ID, e.From = d.Uvarint(), d.Uvarint()
	length := d.Uvarint()
	e.Offset, e.ends = d.Uvarint(), d.Bytes()
	if d.Err() != nil || len(name) == 0 || len(name) > stream.MaxStoredNameBytes || len(e.ends) > MaxIndex ||
		e.From > stream.MaxOffset || length == 0 || length > MaxData || e.Offset > MaxData {
		return e, false
	}
	e.Name, e.To = stream.Name(name), e.From+length
	return e, e.To <= stream.MaxOffset && e.Offset+length <= data && validEnds(e.From, e.To, e.ends)
}

// TailSize is how many bytes ReadIndex first reads from the end of an object. For most objects,
// these bytes include the footer and the whole index, so no second read is needed.
const TailSize = 64 << 10

// ReadIndex reads and verifies an object's index, given the object's stored size. Any error is a
// *CorruptionError, wraps formats.ErrNewer, or comes from src or objstore.Confirm.
func ReadIndex(ctx context.Context, src Source, id ID, size int64) (*Index, error) {
	index, err := readIndex(ctx, src, id, size)
	if suspect(src, err) {
		return reread(ctx, src, id, func(ctx context.Context, src Source) (*Index, error) { return readIndex(ctx, src, id, size) })
	}
	return index, err
}

func readIndex(ctx context.Context, src Source, id ID, size int64) (*Index, error) {
	f, tail, err := readFooter(ctx, src, id, size, TailSize)
	if err != nil {
		return nil, err
	}
	if missing := int64(f.index + footerSize - len(tail)); missing > 0 {
		if tail, err = readEnd(ctx, src, id, size, int64(f.index+footerSize)); err != nil {
			return nil, err
		}
	}
	x, err := openIndex(tail[len(tail)-footerSize-f.index:][:f.index], f)
	if err != nil {
		return nil, corrupt(id, size-footerSize-int64(f.index), err)
	}
	return x, nil
}

// openIndex verifies and decodes an object's stored index. The input is usually a small part of a
// larger read buffer. The result does not point into that buffer, so the buffer can be freed.
func openIndex(stored []byte, f footer) (x *Index, err error) {
	if checksum(stored) != f.indexSum {
		return nil, ErrChecksum
	}
	var encoded []byte
	if f.version == versionPlain {
		encoded = bytes.Clone(stored)
	} else if encoded, err = newDecoder().decode(stored, f.plainIndex, nil); err != nil {
		return nil, err
	}
	if x, err = decodeIndex(encoded, f.ranges, f.data); err != nil {
		return nil, err
	}
	x.footer = f
	return x, nil
}

// readEnd reads the last n bytes of an object.
func readEnd(ctx context.Context, src Source, id ID, size, n int64) ([]byte, error) {
	tail := make([]byte, n)
	got, err := src.ReadAt(ctx, tail, size-n)
	switch {
	case got == len(tail):
		return tail, nil
	case err == io.EOF:
		return nil, corrupt(id, size-n+int64(got), ErrTruncated)
	}
	return nil, fmt.Errorf("read index of %s: %w", id.Key(), err)
}
