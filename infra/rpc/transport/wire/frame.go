// Package wire defines the bytes between nodes: the handshake that opens a connection, the
// frames that follow it, and the blocks that compress them.
//
// Invariants:
//   - A decoder checks a length before it allocates memory for it.
//   - No input makes a decoder panic. Its error wraps ErrMalformed.
//   - One function for each message both encodes and decodes it, so the two cannot drift
//     apart.
//
// The package uses no connection and no clock. docs/internals/formats/transport.md specifies the
// format, and testdata has golden files.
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
	MaxBody    = 64 << 10 // size limit of a frame's body
	MaxMessage = 64 << 20 // size limit of all frames of a message together
)

// ErrMalformed is wrapped by every error about invalid input.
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
	Notice   Kind = 33
	Cancel   Kind = 34 // cancels the call with the same id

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
	Busy                     // the receiver was overloaded and did not process the request
)

// Header precedes each body.
type Header struct {
	Kind    Kind
	Flags   Flags
	Channel uint32 // the method of a call, or a Raft group
	ID      uint64 // request id, unique on its connection

	Length int // length of the body; set by Parse
	sum    uint32
}

// Answer is the header of the answer to the request h.
func (h Header) Answer(flags Flags) Header {
	return Header{Kind: h.Kind.Answer(), Flags: flags, Channel: h.Channel, ID: h.ID}
}

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Begin appends h to b, with placeholders for the fields that Finish sets. The caller appends the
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

// Fields encodes or decodes the fields of a message, one method call each, so that one
// function for each message does both. After the first error it does nothing.
type Fields struct {
	B       []byte // written so far, or left to read
	Reading bool   // the methods take fields from the front of B and set their arguments
	Err     error
}

// Fail records that a field is malformed.
func (f *Fields) Fail(what string) {
	if f.Err == nil {
		f.Err = fmt.Errorf("%w: %s", ErrMalformed, what)
	}
	f.B = nil
}

// Uint is an unsigned varint.
func (f *Fields) Uint(v *uint64) {
	if !f.Reading {
		f.B = binary.AppendUvarint(f.B, *v)
		return
	}
	n, size := binary.Uvarint(f.B)
	if size <= 0 {
		f.Fail("number")
		return
	}
	*v, f.B = n, f.B[size:]
}

// Byte is a single byte.
func (f *Fields) Byte(v *byte) {
	switch {
	case !f.Reading:
		f.B = append(f.B, *v)
	case len(f.B) == 0:
		f.Fail("byte")
	default:
		*v, f.B = f.B[0], f.B[1:]
	}
}

// Bytes is a length and as many bytes. Reading, it sets v to a part of B, or to nil if
// there are none.
func (f *Fields) Bytes(v *[]byte) {
	n := uint64(len(*v))
	f.Uint(&n)
	if !f.Reading {
		f.B = append(f.B, *v...)
		return
	}
	if n > uint64(len(f.B)) {
		f.Fail("length")
		return
	}
	*v = nil
	if n > 0 {
		*v, f.B = f.B[:n:n], f.B[n:]
	}
}

// Text is a string, encoded like Bytes.
func (f *Fields) Text(v *string) {
	b := []byte(*v)
	f.Bytes(&b)
	if f.Reading {
		*v = string(b)
	}
}

// Bits packs up to eight booleans into a byte. Encoding does not write to them, so several
// goroutines may encode one message.
func (f *Fields) Bits(conditions ...*bool) {
	var v byte
	for i, c := range conditions {
		if !f.Reading && *c {
			v |= 1 << i
		}
	}
	f.Byte(&v)
	for i, c := range conditions {
		if f.Reading {
			*c = v&(1<<i) != 0
		}
	}
}

// Count is the length of a list whose elements take at least size bytes each. Reading, it
// refuses a length beyond what arrived, before the caller allocates memory for it.
func (f *Fields) Count(n, size int) int {
	v := uint64(n)
	f.Uint(&v)
	if f.Reading && v > uint64(len(f.B)/size) {
		f.Fail("count")
		return 0
	}
	return int(v)
}
