package migrate

import (
	"encoding/binary"

	"ursula/core/stream"
)

// decoder reads the primitives of docs/formats/command.md. After the first error it returns zeros.
type decoder struct {
	buf    []byte
	failed bool
}

func (d *decoder) fail() { d.buf, d.failed = nil, true }

// end returns an error unless all bytes were read without one.
func (d *decoder) end() error {
	if d.failed || len(d.buf) > 0 {
		return stream.ErrCodec
	}
	return nil
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.buf)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.buf = d.buf[n:]
	return v
}

func (d *decoder) varint() int64 {
	v := d.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads a length, which cannot exceed the remaining bytes.
func (d *decoder) count() int {
	n := d.uvarint()
	if n > uint64(len(d.buf)) {
		d.fail()
		return 0
	}
	return int(n)
}

// bytes returns a part of the buffer.
func (d *decoder) bytes() []byte {
	n := d.count()
	v := d.buf[:n:n]
	d.buf = d.buf[n:]
	return v
}

func (d *decoder) string() string { return string(d.bytes()) }

func (d *decoder) uints() (values []uint64) {
	for range d.count() {
		values = append(values, d.uvarint())
	}
	return values
}

func (d *decoder) producer() stream.Producer {
	return stream.Producer{ID: d.string(), Epoch: d.uvarint(), Seq: d.uvarint()}
}

func (d *decoder) expiry() stream.Expiry {
	return stream.Expiry{TTL: d.varint(), ExpiresAt: d.varint()}
}

// fork reads an old fork. Its depth was not recorded, and the sources may be in other groups, so
// the limit of depth counts from the migrated fork on.
func (d *decoder) fork() *stream.Fork {
	f := &stream.Fork{
		Source: stream.Name(d.string()), SourceID: d.uvarint(), At: d.uvarint(), Depth: 1,
		Requested: stream.Offset{Position: d.uvarint()}, Sub: d.uvarint(), Inherits: d.uvarint() != 0, Ref: d.string(),
	}
	if f.Requested.Position != stream.CurrentTail {
		f.Requested.Incarnation = stream.LegacyIncarnation
	}
	return f
}
