package wire

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

const (
	// MaxPacked bounds the content of a packed block, and its sequences.
	MaxPacked = 16 << 10

	// LongHistoryBytes is the memory for both directions at one end, with version WithLongHistory.
	LongHistoryBytes = 2*(longWindow+MaxPacked) + 4<<longTableBits

	// A window is the number of positions at which a copy can begin.
	shortWindow = 1 << 16
	longWindow  = 1 << 20

	minCopy = 4
	// In a long window, a distance below nearby takes two bytes, and others take three.
	nearby = 1 << 15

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
	bytes  []byte // the window, and room for a block that begins at its end
	window int
	next   int
}

func newHistory(version byte) *history {
	window := shortWindow
	if version >= WithLongHistory {
		window = longWindow
	}
	return &history{bytes: make([]byte, window+MaxPacked), window: window}
}

// wrap returns a position or a distance modulo the window.
func (h *history) wrap(n int) int { return n & (h.window - 1) }

func (h *history) advance(end int) {
	h.next = end
	if end >= h.window {
		h.next = 0
	}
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

func (h *history) appendSequence(out, literals []byte, n, distance int, same bool) []byte {
	first := byte(min(n-minCopy, longCopy))
	if same {
		first |= sameDistance
	}
	out = appendLiterals(out, first, literals)
	if n-minCopy >= longCopy {
		out = binary.AppendUvarint(out, uint64(n-minCopy-longCopy))
	}
	if !same {
		out = h.appendDistance(out, distance)
	}
	return out
}

// appendDistance appends two bytes in a short window. In a long one it appends twice the distance
// in two bytes, or that plus one in three: 5 is 0a 00, and 0x12345 is 8b 46 02.
func (h *history) appendDistance(out []byte, distance int) []byte {
	switch {
	case h.window == shortWindow:
		return append(out, byte(distance), byte(distance>>8))
	case distance < nearby:
		return append(out, byte(distance<<1), byte(distance>>7))
	}
	return append(out, byte(distance<<1|1), byte(distance>>7), byte(distance>>15))
}

// distance decodes what appendDistance has appended. size is 0 if that is cut off or too large.
func (h *history) distance(in []byte) (distance, size int) {
	if len(in) < 2 {
		return 0, 0
	}
	low := int(binary.LittleEndian.Uint16(in))
	switch {
	case h.window == shortWindow:
		return low, 2
	case low&1 == 0:
		return low >> 1, 2
	case len(in) < 3 || int(in[2])*nearby >= longWindow:
		return 0, 0
	}
	return low>>1 + int(in[2])*nearby, 3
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
	b, start := h.bytes, h.next
	at, limit := start, start+MaxPacked
	var distance int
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
			var size int
			distance, size = h.distance(in)
			if size == 0 {
				return nil, fmt.Errorf("%w: distance in a block", ErrMalformed)
			}
			in = in[size:]
		}
		from := h.wrap(at - distance)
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
