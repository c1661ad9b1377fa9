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
	c, d := &stream.Command{Op: stream.Op(encoded[0])}, &decoder{stream.NewDecoder(encoded[1:])}
	for tag := d.Uvarint(); tag != 0; tag = d.Uvarint() {
		d.field(tag, c)
	}
	return c, d.end()
}

func (d *decoder) field(tag uint64, c *stream.Command) {
	switch tag {
	case 1:
		c.Now = d.Varint()
	case 2:
		c.Name = stream.Name(d.string())
	case 3:
		c.ContentType = d.string()
	case 4:
		c.Data = d.Bytes()
	case 5:
		c.Close = true
	case 6:
		c.Seq = d.string()
	case 7:
		c.Producer = d.producer()
	case 8:
		c.Limits.Producers = int(d.Uvarint() & (1<<31 - 1))
	case 9:
		c.Expiry = d.expiry()
	case 10:
		c.Fork = d.fork()
	case 11:
		c.Ref = d.string()
	case 12:
		c.ID = d.Uvarint()
	case 13:
		c.Position = d.Uvarint()
	case 14:
		c.Outbox = d.Uvarint()
	case 15:
		c.Flush = d.flush()
	case 16:
		c.Objects = d.uints()
	case 17:
		c.Metadata = d.metadata()
	default:
		d.Fail()
	}
}

func (d *decoder) flush() *stream.Flush {
	f := &stream.Flush{Object: d.Uvarint(), Size: d.Varint()}
	for range d.Count(1) {
		f.Ranges = append(f.Ranges, stream.FlushedRange{
			Name: stream.Name(d.string()), ID: d.Uvarint(), From: d.Uvarint(), To: d.Uvarint(), Offset: d.Uvarint(),
		})
	}
	return f
}

func (d *decoder) metadata() *stream.MetadataBatch {
	b := new(stream.MetadataBatch)
	for range d.Count(1) {
		b.Checks = append(b.Checks, stream.MetadataCheck{Key: d.string(), Version: d.Uvarint()})
	}
	for range d.Count(1) {
		set, present := stream.MetadataSet{Key: d.string()}, d.Uvarint() != 0
		if value := d.Bytes(); present {
			set.Value = convertMetadata(set.Key, value)
		}
		b.Sets = append(b.Sets, set)
	}
	return b
}

// decoder reads the values of the old formats, whose primitives are those of today.
type decoder struct{ stream.Decoder }

// end returns an error unless all bytes were read without one.
func (d *decoder) end() error {
	if d.Err() != nil || len(d.Rest()) > 0 {
		return stream.ErrCodec
	}
	return nil
}

func (d *decoder) string() string { return string(d.Bytes()) }

func (d *decoder) uints() (values []uint64) {
	for range d.Count(1) {
		values = append(values, d.Uvarint())
	}
	return values
}

func (d *decoder) producer() stream.Producer {
	return stream.Producer{ID: d.string(), Epoch: d.Uvarint(), Seq: d.Uvarint()}
}

func (d *decoder) expiry() stream.Expiry {
	return stream.Expiry{TTL: d.Varint(), ExpiresAt: d.Varint()}
}

// fork reads an old fork. Its depth was not recorded, and the sources may be in other groups, so
// the limit of depth counts from the migrated fork on.
func (d *decoder) fork() *stream.Fork {
	f := &stream.Fork{
		Source:    stream.Name(d.string()),
		SourceID:  d.Uvarint(),
		At:        d.Uvarint(),
		Depth:     1,
		Requested: stream.Offset{Position: d.Uvarint()},
		Sub:       d.Uvarint(),
		Inherits:  d.Uvarint() != 0,
		Ref:       d.string(),
	}
	if f.Requested.Position != stream.CurrentTail {
		f.Requested.Incarnation = stream.LegacyIncarnation
	}
	return f
}
