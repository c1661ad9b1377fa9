// Package bitflip finds single flipped bits by the checksums that files already have.
//
// A CRC32C identifies one flipped bit exactly, and never mistakes two for one. Wider damage to n
// bits of checked data passes for one flipped bit with a probability of about n/2^32. So a
// correction must be confirmed by another check, or be reported.
//
// The package knows no file format.
package bitflip

import (
	"hash/crc32"
	"math/bits"
)

// Bit is the position of a bit in bytes or in a file, counted from the lowest bit of the first
// byte.
type Bit int64

// Offset returns the offset of the bit's byte.
func (b Bit) Offset() int64 { return int64(b / 8) }

// From returns the position in a file, if b counts from the given offset.
func (b Bit) From(offset int64) Bit { return b + Bit(8*offset) }

// Flip inverts the bit in data.
func (b Bit) Flip(data []byte) { data[b/8] ^= 1 << (b % 8) }

// Locate returns the bit among the last n bytes of a message whose flip changes its CRC32C from
// stored to computed.
func Locate(stored, computed uint32, n int) (_ Bit, found bool) {
	difference := uint32(1)
	for b := Bit(8*n) - 1; b >= 0; b-- {
		difference = difference>>1 ^ crc32.Castagnoli&-(difference&1)
		if difference == stored^computed {
			return b, true
		}
	}
	return 0, false
}

// Between returns the bit in which two little-endian numbers differ, if there is exactly one.
func Between(a, b uint32) (_ Bit, found bool) {
	return Bit(bits.TrailingZeros32(a ^ b)), bits.OnesCount32(a^b) == 1
}

// Try flips each bit of data in turn, and returns the first with which valid is true. It leaves
// data as it was. Use it for the fields that say what a checksum covers.
func Try(data []byte, valid func() bool) (_ Bit, found bool) {
	for b := range Bit(8 * len(data)) {
		b.Flip(data)
		found = valid()
		b.Flip(data)
		if found {
			return b, true
		}
	}
	return 0, false
}
