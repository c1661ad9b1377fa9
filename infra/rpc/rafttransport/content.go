package rafttransport

import (
	"errors"
	"fmt"
	"io"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport/wire"
)

// contentRecord is how much of a snapshot has a checksum of its own.
const contentRecord = 128 << 10

// sendContent copies exactly n bytes, in records with checksums.
func sendContent(w io.Writer, r io.Reader, n int64) error {
	record := make([]byte, min(n, contentRecord))
	for n > 0 {
		record = record[:min(n, contentRecord)]
		if _, err := io.ReadFull(r, record); errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		if err := message.WriteRecord(w, record); err != nil {
			return err
		}
		n -= int64(len(record))
	}
	return nil
}

// content reads what sendContent wrote. It returns no byte that it has not verified: the
// follower seals whatever it reads with a checksum of its own.
type content struct {
	from   io.Reader
	left   int64 // bytes still to come
	record []byte
	err    error // what ended the reading, io.EOF included
}

// Read implements io.Reader. After an error all further reads return the same one.
func (c *content) Read(b []byte) (int, error) {
	if len(c.record) == 0 && c.err == nil {
		c.err = c.next()
	}
	if c.err != nil {
		return 0, c.err
	}
	n := copy(b, c.record)
	c.record = c.record[n:]
	return n, nil
}

func (c *content) next() (err error) {
	if c.left == 0 {
		return io.EOF
	}
	if c.record, err = message.ReadRecord(c.from); err != nil {
		return lost(err)
	}
	n := int64(len(c.record))
	if c.left -= n; n == 0 || c.left < 0 {
		c.record = nil
		return fmt.Errorf("%w: record of %d bytes", wire.ErrMalformed, n)
	}
	return nil
}
