package eventzip

import (
	"encoding/binary"
	"math/bits"
)

const (
	minMatch = 4   // DEFLATE allows 3, which saves next to nothing with fixed codes
	maxMatch = 258 // RFC 1951, 3.2.5
	maxTries = 8   // earlier positions that are compared for one match
	hashBits = 10

	endOfBlock = 256
)

// matcher encodes a small event as one DEFLATE block with fixed Huffman codes (RFC 1951, 3.2.6). It
// keeps nothing from one event to the next.
type matcher struct {
	text [maxHistory + maxSmall]byte

	// Hash chains of positions in text: latest holds the heads, and earlier the links. Entries are
	// a position plus one; 0 ends a chain.
	latest  [1 << hashBits]uint16
	earlier [maxHistory + maxSmall]uint16
}

// appendBlock appends a block that encodes event with history as its dictionary, and then an empty
// stored block (a sync flush). The stored block aligns the output to a byte, and some decoders,
// such as Go's, return no data until they see it.
func (m *matcher) appendBlock(dst, history, event []byte) []byte {
	text := append(append(m.text[:0], history...), event...)
	clear(m.latest[:])
	w := bitWriter{out: dst}
	w.write(0b010, 3) // not final, fixed codes
	for at, indexed := len(history), 0; at < len(text); {
		length, distance := 0, 0
		if at+minMatch <= len(text) {
			for ; indexed < at; indexed++ {
				h := hash(text[indexed:])
				m.earlier[indexed], m.latest[h] = m.latest[h], uint16(indexed+1)
			}
			length, distance = m.longest(text, at)
		}
		if length < minMatch {
			w.symbol(uint(text[at]))
			at++
		} else {
			w.match(uint(length), uint(distance))
			at += length
		}
	}
	w.symbol(endOfBlock)
	w.write(0, 3) // not final, stored
	w.write(0, -w.n%8)
	return append(w.out, 0, 0, 0xff, 0xff)
}

// longest returns the longest match for text[at:] among up to maxTries earlier positions.
func (m *matcher) longest(text []byte, at int) (length, distance int) {
	wanted := text[at:min(at+maxMatch, len(text))]
	next := m.latest[hash(wanted)]
	for tries := 0; next != 0 && tries < maxTries && length < len(wanted); tries++ {
		from := int(next) - 1
		if n := commonPrefix(wanted, text[from:]); n > length {
			length, distance = n, at-from
		}
		next = m.earlier[from]
	}
	return length, distance
}

func hash(p []byte) uint32 { return binary.LittleEndian.Uint32(p) * 0x9e3779b1 >> (32 - hashBits) }

// commonPrefix returns the length of the common prefix of a and b. b must be at least as long as a.
func commonPrefix(a, b []byte) int {
	n := 0
	for ; n+8 <= len(a); n += 8 {
		if diff := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); diff != 0 {
			return n + bits.TrailingZeros64(diff)/8
		}
	}
	for n < len(a) && a[n] == b[n] {
		n++
	}
	return n
}

// bitWriter appends DEFLATE's fields to out.
type bitWriter struct {
	out     []byte
	pending uint // the bits that do not fill a byte yet
	n       uint // number of pending bits
}

// write writes an n-bit value, least significant bit first.
func (w *bitWriter) write(value, n uint) {
	w.pending |= value << w.n
	for w.n += n; w.n >= 8; w.n -= 8 {
		w.out = append(w.out, byte(w.pending))
		w.pending >>= 8
	}
}

// code writes an n-bit Huffman code, most significant bit first.
func (w *bitWriter) code(value, n uint) { w.write(uint(bits.Reverse16(uint16(value))>>(16-n)), n) }

// symbol writes a literal, the end of the block, or the symbol of a length.
func (w *bitWriter) symbol(s uint) {
	switch {
	case s < 144:
		w.code(0b00110000+s, 8)
	case s < 256:
		w.code(0b110010000+s-144, 9)
	case s < 280:
		w.code(s-256, 7)
	default:
		w.code(0b11000000+s-280, 8)
	}
}

// match writes a reference to earlier text. In the tables of RFC 1951, 3.2.5, each number of extra
// bits has four symbols for lengths and two for distances, so a symbol follows from the highest
// bits of the value.
func (w *bitWriter) match(length, distance uint) {
	if length == maxMatch {
		w.symbol(285)
	} else {
		top, extra := split(length-3, 3)
		w.symbol(257 + 4*extra + top)
		w.write((length-3)&(1<<extra-1), extra)
	}
	top, extra := split(distance-1, 2)
	w.code(2*extra+top, 5)
	w.write((distance-1)&(1<<extra-1), extra)
}

// split returns the n highest bits of value, and the number of bits below them.
func split(value uint, n int) (top, extra uint) {
	extra = uint(max(0, bits.Len(value)-n))
	return value >> extra, extra
}
