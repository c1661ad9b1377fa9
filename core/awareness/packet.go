package awareness

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"ursula/core/stream"
)

// packet is what hubs send each other. docs/internals/formats/awareness.md describes the fields.
type packet struct {
	kind   kind
	key    Key
	id     uint64 // the stream's incarnation
	value  uint64 // a message's position, or the id of a probe
	origin uint64 // a message's client, or the number of nodes in an answer
	data   []byte
}

type kind uint8

const (
	kindMessage kind = iota + 1
	kindCreated
	kindDeleted
	kindProbe
	kindAnswer
)

const (
	packetVersion = 1
	headBytes     = 29
	sumBytes      = 4
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errPacket  = errors.New("awareness packet is damaged or of an unknown version")
)

func (p *packet) size() int {
	return headBytes + len(p.key.Stream) + len(p.key.Channel) + len(p.data) + sumBytes
}

// encode returns the packet's bytes, and makes p.data alias them.
func (p *packet) encode() []byte {
	b := append(make([]byte, 0, p.size()), packetVersion, byte(p.kind))
	b = binary.LittleEndian.AppendUint64(b, p.id)
	b = binary.LittleEndian.AppendUint64(b, p.value)
	b = binary.LittleEndian.AppendUint64(b, p.origin)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(p.key.Stream)))
	b = append(append(append(b, byte(len(p.key.Channel))), p.key.Stream...), p.key.Channel...)
	start := len(b)
	b = append(b, p.data...)
	p.data = b[start:len(b):len(b)]
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodePacket returns a packet whose data aliases b.
func decodePacket(b []byte) (p packet, err error) {
	end := len(b) - sumBytes
	if end < headBytes || b[0] != packetVersion || binary.LittleEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return p, errPacket
	}
	channel := headBytes + int(binary.LittleEndian.Uint16(b[26:]))
	data := channel + int(b[28])
	if data > end || end-data > MaxMessage || channel-headBytes > stream.MaxNameBytes {
		return p, errPacket
	}
	p = packet{
		kind: kind(b[1]), key: Key{stream.Name(b[headBytes:channel]), string(b[channel:data])}, data: b[data:end:end],
		id: binary.LittleEndian.Uint64(b[2:]), value: binary.LittleEndian.Uint64(b[10:]), origin: binary.LittleEndian.Uint64(b[18:]),
	}
	if p.kind == kindMessage && (len(p.data) == 0 || p.value > stream.MaxOffset) {
		return packet{}, errPacket
	}
	return p, nil
}
