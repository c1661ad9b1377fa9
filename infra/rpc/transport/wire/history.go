package wire

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

const (
	// MaxPacked bounds the content of a packed block, and its sequences.
	MaxPacked = 16 << 10

	window    = 1 << 16 // number of positions at which a match can begin
	tableBits = 13
	minCopy   = 4

	// The first byte of a sequence.
	literalsShift = 5
	manyLiterals  = 7
	sameDistance  = 1 << 4
	longCopy      = 15
)

// history is the LZ77 dictionary: the content of recent packed blocks, at the same positions at
// both ends. Each block follows the previous one, or starts at 0 if that has reached the end of the
// window, so nothing is ever moved.
type history struct {
	bytes [window + MaxPacked]byte
	next  int
}

func (h *history) advance(end int) {
	h.next = end
	if end >= window {
		h.next = 0
	}
}

// packer is the sender's history.
type packer struct {
	history
	seen [1 << tableBits]uint16 // last position of each hash of four bytes
}

// pack appends the sequences for plain, which has at most MaxPacked bytes, to out.
func (p *packer) pack(out, plain []byte) []byte {
	le, b := binary.LittleEndian, p.bytes[:]
	done := p.next
	end := done + copy(b[done:], plain)
	// The receiver does not have the bytes from at to end yet.
	repeats := func(from, at int) bool { return (from < at || from >= end) && le.Uint32(b[from:]) == le.Uint32(b[at:]) }
	var distance uint16
	for at := done; at+minCopy <= end; {
		seen := &p.seen[le.Uint32(b[at:])*0x9e3779b1>>(32-tableBits)]
		from, same := int(*seen), int(uint16(at)-distance)
		*seen = uint16(at)
		n := 0
		if repeats(from, at) {
			n = common(b[from:], b[at:end])
		}
		if same != from && repeats(same, at) {
			if m := common(b[same:], b[at:end]); m+2 >= n { // it needs no distance
				from, n = same, m
			}
		}
		if n == 0 {
			at += 1 + (at-done)>>4 // skip faster through incompressible data
			continue
		}
		for at > done && from > 0 && from != end && b[from-1] == b[at-1] {
			at, from, n = at-1, from-1, n+1
		}
		last := distance
		distance = uint16(at - from)
		out = appendSequence(out, b[done:at], n, distance, distance == last)
		at += n
		done = at
	}
	if done < end {
		out = appendLiterals(out, 0, b[done:end])
	}
	p.advance(end)
	return out
}

// common returns the length of the prefix that a and b share.
func common(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for ; n+8 <= limit; n += 8 {
		if x := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}

func appendSequence(out, literals []byte, n int, distance uint16, same bool) []byte {
	first := byte(min(n-minCopy, longCopy))
	if same {
		first |= sameDistance
	}
	out = appendLiterals(out, first, literals)
	if n-minCopy >= longCopy {
		out = binary.AppendUvarint(out, uint64(n-minCopy-longCopy))
	}
	if !same {
		out = binary.LittleEndian.AppendUint16(out, distance)
	}
	return out
}

func appendLiterals(out []byte, first byte, literals []byte) []byte {
	out = append(out, first|byte(min(len(literals), manyLiterals))<<literalsShift)
	if len(literals) >= manyLiterals {
		out = binary.AppendUvarint(out, uint64(len(literals)-manyLiterals))
	}
	return append(out, literals...)
}

// unpack returns the content of a packed block, which is valid until the next call.
func (h *history) unpack(in []byte) ([]byte, error) {
	b, start := h.bytes[:], h.next
	at, limit := start, start+MaxPacked
	var distance uint16
	for len(in) > 0 {
		first := in[0]
		var n int
		n, in = length(int(first>>literalsShift), manyLiterals, in[1:])
		if n > min(len(in), limit-at) {
			return nil, fmt.Errorf("%w: literals of a block", ErrMalformed)
		}
		at += copy(b[at:], in[:n])
		in = in[n:]
		if len(in) == 0 && first&sameDistance == 0 {
			break // the last sequence needs no copy
		}
		n, in = length(int(first&longCopy), longCopy, in)
		if first&sameDistance == 0 {
			if len(in) < 2 {
				return nil, fmt.Errorf("%w: distance in a block", ErrMalformed)
			}
			distance, in = binary.LittleEndian.Uint16(in), in[2:]
		}
		from := int(uint16(at) - distance)
		n += minCopy
		if n > min(limit-at, len(b)-from) || from == at {
			return nil, fmt.Errorf("%w: copy in a block", ErrMalformed)
		}
		if from > at {
			at += copy(b[at:at+n], b[from:])
			continue
		}
		for end := at + n; at < end; { // source and destination may overlap
			at += copy(b[at:end], b[from:at])
		}
	}
	h.advance(at)
	return b[start:at], nil
}

// length decodes a length: n, plus a varint from in if n is saturated. An invalid varint yields
// more than MaxPacked.
func length(n, greatest int, in []byte) (int, []byte) {
	if n < greatest {
		return n, in
	}
	more, size := binary.Uvarint(in)
	if size <= 0 || more > MaxPacked {
		return MaxPacked + 1, nil
	}
	return n + int(more), in[size:]
}
