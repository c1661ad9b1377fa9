package coldobject

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"sort"

	"ursula/core/stream"
)

// A block consists of a header, followed by up to BlockSize bytes of payload. Only the last block
// of an object may have a shorter payload. The header contains the payload's length, so a reader
// can find the end of the last block without knowing the object's size.
const (
	headerSize = 8 // checksum, version, and payload length minus one
	stride     = headerSize + BlockSize
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sealBlock fills in a block's header, given the length and the checksum of its payload.
func sealBlock(header []byte, id ID, block uint64, version uint16, length int, sum uint32) {
	binary.LittleEndian.PutUint16(header[4:], version)
	binary.LittleEndian.PutUint16(header[6:], uint16(length-1))
	binary.LittleEndian.PutUint32(header, blockSum(sum, id, block, header))
}

// positionSize is the number of extra bytes that a block's checksum covers after the payload (see
// blockSum). These bytes are the object's ID, the block's number, and the block's header without
// the checksum field.
const positionSize = 20

// blockSum returns a block's checksum, given the checksum of the block's payload. Besides the
// payload, the result covers the version and length fields of the header, the object's ID and the
// block's number. So a block that comes from another object, or from another place in this object,
// fails verification.
func blockSum(payload uint32, id ID, block uint64, header []byte) uint32 {
	var place [positionSize]byte
	binary.LittleEndian.PutUint32(place[0:], id.Group)
	binary.LittleEndian.PutUint64(place[4:], id.Object)
	binary.LittleEndian.PutUint32(place[12:], uint32(block))
	copy(place[16:], header[4:headerSize])
	return crc32.Update(payload, castagnoli, place[:])
}

// versionOf returns the version in a block's header.
func versionOf(header []byte) uint16 { return binary.LittleEndian.Uint16(header[4:]) }

// blocksOf returns the number of blocks needed for the given number of uncompressed payload bytes.
func blocksOf(data uint64) uint64 { return (data + BlockSize - 1) / BlockSize }

// blockStart returns the byte position of a block in an uncompressed (version 2) object.
func blockStart(block uint64) int64 { return int64(block) * stride }

// physicalSize returns the size of the given number of payload bytes plus their block headers, in
// format version 2 (uncompressed).
func physicalSize(data uint64) int64 { return int64(data + blocksOf(data)*headerSize) }

// openBlock verifies the block at the start of buf and returns its payload. Any bytes after that
// block are ignored. The error says which kind of damage was found, or wraps formats.ErrNewer.
func openBlock(buf []byte, id ID, block uint64, version uint16) ([]byte, error) {
	if len(buf) < headerSize {
		return nil, ErrTruncated
	}
	length := int(binary.LittleEndian.Uint16(buf[6:])) + 1
	if length > len(buf)-headerSize {
		return nil, ErrTruncated
	}
	payload := buf[headerSize:][:length:length]
	if blockSum(crc32.Checksum(payload, castagnoli), id, block, buf) != binary.LittleEndian.Uint32(buf) {
		return nil, ErrChecksum
	}
	if versionOf(buf) != version {
		return nil, versionError(versionOf(buf))
	}
	return payload, nil
}

// packer divides a sequence of bytes into blocks without copying it.
type packer struct {
	id     ID
	parts  [][]byte
	starts []int  // for each block, the index of its header in p.parts
	header []byte // header of the open block; nil if there is none
	filled int    // payload bytes in the open block
	sum    uint32 // checksum of those bytes
}

func (p *packer) add(data []byte) {
	for len(data) > 0 {
		if p.header == nil {
			p.open()
		}
		n := min(len(data), BlockSize-p.filled)
		p.parts = append(p.parts, data[:n:n])
		p.sum = crc32.Update(p.sum, castagnoli, data[:n])
		p.filled += n
		data = data[n:]
		if p.filled == BlockSize {
			p.close()
		}
	}
}

func (p *packer) open() {
	p.header = make([]byte, headerSize)
	p.starts, p.parts = append(p.starts, len(p.parts)), append(p.parts, p.header)
}

// close completes the block that is being filled, by writing its header. It does nothing if there
// is no such block.
func (p *packer) close() {
	if p.header == nil {
		return
	}
	sealBlock(p.header, p.id, uint64(len(p.starts)-1), versionPlain, p.filled, p.sum)
	p.header, p.filled, p.sum = nil, 0, 0
}

// blocks returns one element for each block. The element is the list of byte slices that make up
// the block: first its header, then the parts of its payload.
func (p *packer) blocks() [][][]byte {
	blocks, end := make([][][]byte, len(p.starts)), len(p.parts)
	for i, start := range slices.Backward(p.starts) {
		blocks[i], end = p.parts[start:end], start
	}
	return blocks
}

// encodeEnds encodes record ends (the stream positions at which messages or appends end) as varint
// deltas. The first delta is relative to the start of the range [from, to).
func encodeEnds(from, to uint64, ends []uint64) ([]byte, error) {
	return appendEnds(make([]byte, 0, 2*len(ends)), from, to, slices.Values(ends))
}

// appendEnds is encodeEnds without a list, which would take eight bytes for each record.
func appendEnds(b []byte, from, to uint64, ends iter.Seq[uint64]) ([]byte, error) {
	last := from
	for end := range ends {
		if end <= last || end > to {
			return nil, fmt.Errorf("%w: record end %d after %d in [%d, %d)", ErrRange, end, last, from, to)
		}
		b = binary.AppendUvarint(b, end-last)
		last = end
	}
	return b, nil
}

func (r *Range) encodeEnds() ([]byte, error) {
	switch {
	case r.Copied != nil:
		return joinEnds(r.From, r.To, r.Copied)
	case r.JSON:
		return r.encodeMessageEnds()
	}
	return encodeEnds(r.From, r.To, r.Ends)
}

// encodeMessageEnds encodes the ends of the JSON messages in r.Parts.
func (r *Range) encodeMessageEnds() ([]byte, error) {
	// The varint of a message's length has one byte, and at most one more for every 128 bytes.
	size := (r.To - r.From) / 128
	for _, part := range r.Parts {
		size += stream.CountRecords(part)
	}
	return appendEnds(make([]byte, 0, size), r.From, r.To, stream.MessageEnds(r.From, r.Parts...))
}

// joinEnds returns the encoded record ends of the range [from, to). It takes them from the given
// entries, which must be in order and cover that range exactly.
func joinEnds(from, to uint64, entries []Entry) ([]byte, error) {
	var b []byte
	at, last := from, from
	for _, e := range entries {
		if e.From != at {
			return nil, fmt.Errorf("%w: an entry from %d on follows %d", ErrRange, e.From, at)
		}
		for end, rest := e.From, e.ends; len(rest) > 0; last = end {
			delta, n := binary.Uvarint(rest)
			end, rest = end+delta, rest[n:]
			b = binary.AppendUvarint(b, end-last)
		}
		at = e.To
	}
	if at != to {
		return nil, fmt.Errorf("%w: entries end at %d, not at %d", ErrRange, at, to)
	}
	return b, nil
}

// validEnds reports whether b is a valid encoding of record ends within (from, to].
func validEnds(from, to uint64, b []byte) bool {
	for len(b) > 0 {
		delta, n := binary.Uvarint(b)
		if n <= 0 || delta == 0 || delta > to-from {
			return false
		}
		from += delta
		b = b[n:]
	}
	return true
}

// Ends iterates over e's record ends that lie in (from, to]. The bounds and the yielded values are
// stream positions. It decodes the ends on demand, because one entry may have millions.
func (e Entry) Ends(from, to uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		mark := e.markBefore(from)
		for end, b := mark.end, e.ends[mark.at:]; len(b) > 0; {
			delta, n := binary.Uvarint(b)
			b = b[n:]
			end += delta
			if end > to || end > from && !yield(end) {
				return
			}
		}
	}
}

// markEvery is the approximate distance between two endMarks, in bytes of the encoded list of
// record ends.
const markEvery = 4 << 10

// markMemory is the size of an endMark in memory, in bytes.
const markMemory = 16

// endMark is a shortcut into a range's list of record ends. The list is delta-encoded, so decoding
// can start only at its beginning or at an endMark. Without endMarks, a reader would decode the
// list from its beginning for each page of the range. endMarks are kept only in memory; they are
// not stored in the object.
type endMark struct {
	end uint64 // stream position of the last record end that is encoded before the mark
	at  int    // the mark's byte offset in the encoded list
}

// markEnds returns the endMarks for a range's encoded list of record ends (table), which must be
// valid. The range starts at the stream position from. There is one endMark for about every
// markEvery bytes of the list. A list of markEvery bytes or fewer gets none.
func markEnds(from uint64, table []byte) (marks []endMark) {
	for at, next := 0, markEvery; next < len(table); {
		delta, n := binary.Uvarint(table[at:])
		from, at = from+delta, at+n
		if at >= next {
			marks, next = append(marks, endMark{from, at}), at+markEvery
		}
	}
	return marks
}

// markBefore returns the point from which to decode the record ends that follow the given stream
// position. That is the last of e.marks at or before the position. If there is none, it is the
// start of the range.
func (e Entry) markBefore(position uint64) endMark {
	if i := sort.Search(len(e.marks), func(i int) bool { return e.marks[i].end > position }); i > 0 {
		return e.marks[i-1]
	}
	return endMark{end: e.From}
}
