package coldobject

import (
	"encoding/binary"
	"hash/crc32"
)

// A block is a header and up to BlockSize bytes of payload. The header comes
// first so that the length of the last block is known before its end is.
const (
	headerSize = 8 // checksum, version, length of the payload less one
	stride     = headerSize + BlockSize
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sealBlock fills in the header of a block whose payload has length bytes and the
// checksum sum.
func sealBlock(header []byte, id ID, block uint64, length int, sum uint32) {
	binary.LittleEndian.PutUint16(header[4:], Version)
	binary.LittleEndian.PutUint16(header[6:], uint16(length-1))
	binary.LittleEndian.PutUint32(header, blockSum(sum, id, block, header))
}

// blockSum finishes the checksum of a block: to that of its payload it adds
// where the payload belongs, and the rest of the header.
func blockSum(payload uint32, id ID, block uint64, header []byte) uint32 {
	var place [20]byte
	binary.LittleEndian.PutUint32(place[0:], id.Group)
	binary.LittleEndian.PutUint64(place[4:], id.Object)
	binary.LittleEndian.PutUint32(place[12:], uint32(block))
	copy(place[16:], header[4:headerSize])
	return crc32.Update(payload, castagnoli, place[:])
}

// blockStart is where a block lies in the object.
func blockStart(block uint64) int64 { return int64(block) * stride }

// physicalSize is how many bytes the blocks of so much payload take.
func physicalSize(data uint64) int64 {
	blocks := (data + BlockSize - 1) / BlockSize
	return int64(data) + int64(blocks)*headerSize
}

// openBlock verifies the block at the beginning of buf, which may hold more,
// and returns its payload.
func openBlock(buf []byte, id ID, block uint64) ([]byte, error) {
	if len(buf) < headerSize {
		return nil, corrupt(id, blockStart(block), ErrTruncated)
	}
	if version := binary.LittleEndian.Uint16(buf[4:]); version != Version {
		return nil, corrupt(id, blockStart(block), versionError(version))
	}
	length := int(binary.LittleEndian.Uint16(buf[6:])) + 1
	if length > len(buf)-headerSize {
		return nil, corrupt(id, blockStart(block), ErrTruncated)
	}
	payload := buf[headerSize:][:length:length]
	if blockSum(crc32.Checksum(payload, castagnoli), id, block, buf) != binary.LittleEndian.Uint32(buf) {
		return nil, corrupt(id, blockStart(block), ErrChecksum)
	}
	return payload, nil
}

// packer cuts a sequence of bytes into blocks without copying it.
type packer struct {
	id     ID
	parts  [][]byte
	blocks uint64
	header []byte // of the block that is open, nil when none is
	filled int    // bytes in it
	sum    uint32 // of those bytes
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
	p.parts = append(p.parts, p.header)
}

// close fills in the header of the block that is open, if one is.
func (p *packer) close() {
	if p.header == nil {
		return
	}
	sealBlock(p.header, p.id, p.blocks, p.filled, p.sum)
	p.blocks++
	p.header, p.filled, p.sum = nil, 0, 0
}
