package coldobject

import (
	"context"
	"encoding/binary"

	"ursula/core/base/bitflip"
)

// CorrectFlip tries to repair a whole object in place by flipping one bit. If the object then
// passes Verify, CorrectFlip returns the offset of the corrected byte in content. Otherwise it
// leaves the object unchanged.
//
// The caller must tell the operator about a repair. Matching checksums are the only evidence that
// the repair is right, because there is no second copy of the object to compare with.
func CorrectFlip(ctx context.Context, id ID, content []byte) (offset int64, corrected bool) {
	flip, found := findFlip(id, content)
	if !found {
		return 0, false
	}
	flip.Flip(content)
	if Verify(ctx, id, content) != nil {
		flip.Flip(content)
		return 0, false
	}
	return flip.Offset(), true
}

func findFlip(id ID, content []byte) (_ bitflip.Bit, found bool) {
	size := int64(len(content))
	end := size - footerSize
	if end < 0 {
		return 0, false
	}
	f, err := decodeFooter(content[end:], id, size)
	if err != nil {
		flip, found := bitflip.Try(content[end:], func() bool { _, err := decodeFooter(content[end:], id, size); return err == nil })
		return flip.From(end), found
	}
	end -= int64(f.index)
	if sum := checksum(content[end:][:f.index]); sum != f.indexSum {
		flip, found := bitflip.Locate(f.indexSum, sum, f.index)
		return flip.From(end), found
	}
	block := uint64(0)
	if f.version == versionZstd {
		// A compressed object starts with its block table, which has the number 2^32-1. Checksums
		// use only the low 32 bits of a block number, so the block after the table counts as
		// block 0.
		block = tableBlock
	}
	for at := int64(0); at+headerSize < end; block++ {
		b := content[at:end]
		payload, err := openBlock(b, id, block, versionOf(b))
		if err != nil {
			flip, found := blockFlip(id, block, b)
			return flip.From(at), found
		}
		at += headerSize + int64(len(payload))
	}
	return 0, false
}

// blockFlip looks for one flipped bit in the block at the beginning of b.
func blockFlip(id ID, block uint64, b []byte) (_ bitflip.Bit, found bool) {
	valid := func() bool { _, err := openBlock(b, id, block, versionOf(b)); return err == nil }
	length := int(binary.LittleEndian.Uint16(b[6:])) + 1
	if flip, found := bitflip.Try(b[:headerSize], valid); found || headerSize+length > len(b) {
		return flip, found
	}
	computed := blockSum(checksum(b[headerSize:][:length]), id, block, b)
	flip, found := bitflip.Locate(binary.LittleEndian.Uint32(b), computed, length+positionSize)
	return flip.From(headerSize), found && flip.Offset() < int64(length)
}
