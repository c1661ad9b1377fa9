package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Limits of frames, and of messages that take several of them.
const (
	HeaderSize = 22
	MaxBody    = 64 << 10 // of a frame
	MaxMessage = 64 << 20 // of all frames of a message together
)

// ErrMalformed is wrapped by every error about bytes that no node sends.
var ErrMalformed = errors.New("malformed")

// Kind says what a frame carries.
type Kind uint8

// Requests and notices. The answer to a request has the kind Answer of it. Kinds from FirstRaw
// to 31 belong to the handler of Transport.HandleRaw.
const (
	Ping     Kind = 1
	Pong     Kind = 2
	FirstRaw Kind = 16
	Call     Kind = 32
	Tell     Kind = 33
	Cancel   Kind = 34 // of the call with the same id

	answer Kind = 0x80
)

// Answer is the kind of the answer to a request of kind k.
func (k Kind) Answer() Kind { return k | answer }

// IsAnswer reports whether k answers a request.
func (k Kind) IsAnswer() bool { return k&answer != 0 }

// Flags qualify a frame.
type Flags uint8

const (
	More   Flags = 1 << iota // the message goes on in the next frame with this id
	Failed                   // the body is the text of an error
	Busy                     // the receiver had no room and did not look at the request
)

// Header precedes each body.
type Header struct {
	Kind    Kind
	Flags   Flags
	Channel uint32 // the method of a call, or a Raft group
	ID      uint64 // of the request, unique on its connection

	Length int // of the body; set by Parse
	sum    uint32
}

// Answer is the header of the answer to the request h.
func (h Header) Answer(flags Flags) Header {
	return Header{Kind: h.Kind.Answer(), Flags: flags, Channel: h.Channel, ID: h.ID}
}

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Begin appends h to b, with room for the fields that Finish sets. The caller appends the
// body next.
func Begin(b []byte, h Header) []byte {
	le := binary.LittleEndian
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0, byte(h.Kind), byte(h.Flags))
	b = le.AppendUint32(b, h.Channel)
	return le.AppendUint64(b, h.ID)
}

// Finish completes the frame b, whose body has at most MaxBody bytes.
func Finish(b []byte) {
	le := binary.LittleEndian
	le.PutUint32(b, uint32(len(b)-HeaderSize))
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli()))
}

// Parse reads the header at the start of b, which holds at least HeaderSize bytes. It
// refuses a length beyond MaxBody.
func Parse(b []byte) (Header, error) {
	le := binary.LittleEndian
	n := le.Uint32(b)
	if n > MaxBody {
		return Header{}, fmt.Errorf("%w: frame of %d bytes, limit %d", ErrMalformed, n, MaxBody)
	}
	return Header{
		Kind: Kind(b[8]), Flags: Flags(b[9]), Channel: le.Uint32(b[10:]), ID: le.Uint64(b[14:]),
		Length: int(n), sum: le.Uint32(b[4:]),
	}, nil
}

// Body verifies the frame b, which begins with h, and returns its body.
func (h Header) Body(b []byte) ([]byte, error) {
	if crc32.Checksum(b[8:], castagnoli()) != h.sum {
		return nil, fmt.Errorf("%w: checksum of frame", ErrMalformed)
	}
	return b[HeaderSize:], nil
}
