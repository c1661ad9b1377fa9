package stream

import (
	"encoding/binary"
	"errors"
	"unsafe"
)

// ErrCodec means that the input is not a valid encoding. What a later release has encoded gives
// formats.ErrNewer instead.
var ErrCodec = errors.New("malformed encoding")

// The codec's primitives: unsigned and zig-zag varints, and byte strings with
// a varint length. Formats are described in docs/internals/formats/command.md.

func appendBytes[T ~string | ~[]byte](dst []byte, v T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(v)))
	return append(dst, v...)
}

// Decoder reads primitives off a buffer. After the first error it returns zero
// values, so that callers check Err once, at the end.
type Decoder struct {
	buf []byte
	err error
	// spare, if not nil, is a decoded stream to which nothing refers any more. The method state
	// reuses its memory, which saves a pass over all streams most of its allocations.
	spare *state
}

// NewDecoder returns a Decoder of buf, for formats outside this package that use the same
// primitives.
func NewDecoder(buf []byte) Decoder { return Decoder{buf: buf} }

// Rest returns the bytes that are not read yet.
func (d *Decoder) Rest() []byte { return d.buf }

// Err returns the error of the first read that has failed.
func (d *Decoder) Err() error { return d.err }

// Fail marks the input as malformed.
func (d *Decoder) Fail() { d.failWith(ErrCodec) }

// failWith ends the decoding with err, unless that is nil or it has ended before.
func (d *Decoder) failWith(err error) {
	if err != nil && d.err == nil {
		d.buf, d.err = nil, err
	}
}

// end returns an error unless all of the input was decoded.
func (d *Decoder) end() error {
	if len(d.buf) > 0 {
		d.Fail()
	}
	return d.err
}

// Uvarint reads an unsigned varint.
func (d *Decoder) Uvarint() uint64 {
	v, n := binary.Uvarint(d.buf)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.buf = d.buf[n:]
	return v
}

// Varint reads a zig-zag varint.
func (d *Decoder) Varint() int64 {
	v, n := binary.Varint(d.buf)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.buf = d.buf[n:]
	return v
}

// Bytes reads a length-prefixed byte string. The result aliases the buffer.
func (d *Decoder) Bytes() []byte {
	n := d.Uvarint()
	if n > uint64(len(d.buf)) {
		d.Fail()
		return nil
	}
	v := d.buf[:n:n]
	d.buf = d.buf[n:]
	return v
}

// string returns a string that aliases the buffer, so the buffer must not be modified. The machine
// clones such a string before storing it, because the string would keep the whole log entry in
// memory.
func (d *Decoder) string() string {
	b := d.Bytes()
	if len(b) == 0 {
		return ""
	}
	return unsafe.String(&b[0], len(b))
}

func (d *Decoder) bool() bool { return d.Uvarint() != 0 }

// Count reads the length of a list whose items take at least size bytes each. It fails if the
// remaining input is too short for that many items, so that a damaged length cannot cause a huge
// allocation.
func (d *Decoder) Count(size int) int {
	n := d.Uvarint()
	if n > uint64(len(d.buf)/size) {
		d.Fail()
		return 0
	}
	return int(n)
}

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}
