package message

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"ursula/infra/rpc/transport/wire"
)

const (
	recordHeader = 8
	maxRecord    = 1 << 20 // a configuration of every server there could be
)

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// WriteRecord writes a length, a checksum and b. A snapshot travels in records, on a stream
// of its own.
func WriteRecord(w io.Writer, b []byte) error {
	le := binary.LittleEndian
	record := le.AppendUint32(nil, uint32(len(b)))
	record = le.AppendUint32(record, crc32.Checksum(b, castagnoli()))
	_, err := w.Write(append(record, b...))
	return err
}

// ReadRecord reads one record that WriteRecord wrote, and no byte more.
func ReadRecord(r io.Reader) ([]byte, error) {
	var header [recordHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	n := le.Uint32(header[:])
	if n > maxRecord {
		return nil, fmt.Errorf("%w: record of %d bytes", wire.ErrMalformed, n)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	if crc32.Checksum(b, castagnoli()) != le.Uint32(header[4:]) {
		return nil, fmt.Errorf("%w: checksum of record", wire.ErrMalformed)
	}
	return b, nil
}
