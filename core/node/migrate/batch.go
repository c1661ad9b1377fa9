package migrate

import (
	"encoding/binary"
	"fmt"

	"ursula/core/stream"
)

const oldBatchVersion = 1

// translate applies an old batch, and returns one that has the same effect under today's rules.
func (m *oldState) translate(term uint64, batch []byte) ([]byte, error) {
	m.out = stream.BeginMigratedBatch(make([]byte, 0, len(batch)))
	for rest := batch[1:]; len(rest) > 0; {
		if len(rest) < 4 || uint64(binary.LittleEndian.Uint32(rest)) > uint64(len(rest)-4) {
			return nil, fmt.Errorf("batch: %w", stream.ErrCodec)
		}
		end := 4 + int(binary.LittleEndian.Uint32(rest))
		c, err := decodeCommand(rest[4:end])
		if err != nil {
			return nil, fmt.Errorf("command: %w", err)
		}
		c.Term, rest = term, rest[end:]
		m.apply(c)
	}
	// Today's state has the time of its last command, and old snapshots do not. An empty
	// command resets it, so that a replay and a converted snapshot give the same state.
	m.emit(&stream.Command{Op: stream.OpSweep})
	return m.out, nil
}

// decodeCommand reads a command of batch 1. Its operations and tags have today's numbers.
func decodeCommand(encoded []byte) (*stream.Command, error) {
	if len(encoded) == 0 {
		return nil, stream.ErrCodec
	}
	c, d := &stream.Command{Op: stream.Op(encoded[0])}, &decoder{buf: encoded[1:]}
	for tag := d.uvarint(); tag != 0; tag = d.uvarint() {
		d.field(tag, c)
	}
	return c, d.end()
}

func (d *decoder) field(tag uint64, c *stream.Command) {
	switch tag {
	case 1:
		c.Now = d.varint()
	case 2:
		c.Name = stream.Name(d.string())
	case 3:
		c.ContentType = d.string()
	case 4:
		c.Data = d.bytes()
	case 5:
		c.Close = true
	case 6:
		c.Seq = d.string()
	case 7:
		c.Producer = d.producer()
	case 8:
		c.Limits.Producers = int(d.uvarint() & (1<<31 - 1))
	case 9:
		c.Expiry = d.expiry()
	case 10:
		c.Fork = d.fork()
	case 11:
		c.Ref = d.string()
	case 12:
		c.ID = d.uvarint()
	case 13:
		c.At = d.uvarint()
	case 14:
		c.Outbox = d.uvarint()
	case 15:
		c.Flush = d.flush()
	case 16:
		c.Objects = d.uints()
	case 17:
		c.Metadata = d.metadata()
	default:
		d.fail()
	}
}

func (d *decoder) flush() *stream.Flush {
	f := &stream.Flush{Object: d.uvarint(), Size: d.varint()}
	for range d.count() {
		f.Ranges = append(f.Ranges, stream.FlushedRange{
			Name: stream.Name(d.string()), ID: d.uvarint(), From: d.uvarint(), To: d.uvarint(), Offset: d.uvarint(),
		})
	}
	return f
}

func (d *decoder) metadata() *stream.MetadataBatch {
	b := new(stream.MetadataBatch)
	for range d.count() {
		b.Checks = append(b.Checks, stream.MetadataCheck{Key: d.string(), Version: d.uvarint()})
	}
	for range d.count() {
		set, present := stream.MetadataSet{Key: d.string()}, d.uvarint() != 0
		if value := d.bytes(); present {
			set.Value = convertMetadata(set.Key, value)
		}
		b.Sets = append(b.Sets, set)
	}
	return b
}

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
