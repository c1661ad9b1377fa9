package stream

import (
	"bytes"
	"fmt"
)

// MarshalBinary encodes the digest's hash state, which has up to 63 of the stream's last bytes in
// clear text.
func (d *Digest) MarshalBinary() ([]byte, error) { return d.append(nil), nil }

// DigestCheck continues a digest with stored bytes that may be cut anywhere, to compare the result
// with a later digest. It is immutable.
type DigestCheck struct {
	digest *Digest
	json   bool
	held   []byte // the last bytes of an unfinished message, which may turn out to be its separator
	broken bool   // a message has no separator
}

// NewDigestCheck returns the state of a digest that begins at a position, before its first byte.
func NewDigestCheck(from uint64, json bool) DigestCheck {
	return DigestCheck{digest: newDigest(from), json: json}
}

// ResumeDigest returns the state of a digest that MarshalBinary has encoded. The error wraps
// ErrCodec.
func ResumeDigest(encoded []byte, json bool) (DigestCheck, error) {
	d := Decoder{buf: encoded}
	c := DigestCheck{digest: d.digest(), json: json}
	if err := d.end(); err != nil {
		return DigestCheck{}, fmt.Errorf("digest: %w", err)
	}
	return c, nil
}

// Check returns the digest's state. json is Info.JSON.
func (d *Digest) Check(json bool) DigestCheck { return DigestCheck{digest: d, json: json} }

// From returns the position of the first byte that the digest covers.
func (c DigestCheck) From() uint64 { return c.digest.From }

// Add returns the state after the stream's next bytes.
func (c DigestCheck) Add(stored []byte) DigestCheck {
	if !c.json {
		c.digest = c.digest.extend(newHasher(), stored, false)
		return c
	}
	h := newHasher()
	h.resume(c.digest)
	stored = append(bytes.Clone(c.held), stored...)
	whole := bytes.LastIndexByte(stored, '\n') + 1
	c.broken = c.broken || bytes.Count(stored, []byte(messageEnd)) != int(CountRecords(stored))
	h.writeLines(stored[:whole])
	held := max(whole, len(stored)-(SeparatorBytes-1))
	h.Write(stored[whole:held])
	c.digest, c.held = h.digest(c.digest.From), bytes.Clone(stored[held:])
	return c
}

// Equal reports whether two states have hashed the same bytes, from the same position.
func (c DigestCheck) Equal(other DigestCheck) bool {
	return c.From() == other.From() && c.broken == other.broken && bytes.Equal(c.held, other.held) && c.digest.Sum() == other.digest.Sum()
}
