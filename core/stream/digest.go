package stream

import (
	"bytes"
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"hash"
)

// Digest is the running SHA-256 of a stream's bytes from position From. A JSON stream is hashed as NDJSON: each message
// followed by a newline. A Digest is immutable; an append replaces it with a new one.
type Digest struct {
	From  uint64            // position of the first byte
	state [digestBytes]byte // the hash state as crypto/sha256 marshals it, without the leading magic number
}

const (
	sha256Magic = "sha\x03"
	digestBytes = sha256.Size + sha256.BlockSize + 8 // running hash, incomplete block, total length
)

// Sum returns the hash of the bytes so far.
func (d *Digest) Sum() (sum [sha256.Size]byte) {
	h := newHasher()
	h.resume(d)
	h.Sum(sum[:0])
	return sum
}

// extend returns a new digest that also covers the given bytes. JSON must be in the stored form that FrameJSON
// produces.
func (d *Digest) extend(h *hasher, stored []byte, json bool) *Digest {
	h.resume(d)
	if json {
		h.writeLines(stored)
	} else {
		h.Write(stored)
	}
	return h.digest(d.From)
}

// initialState is SHA-256's initial hash value (FIPS 180-4, 5.3.3). The running hash stays at this value until the
// first 64-byte block of input is complete.
const initialState = "\x6a\x09\xe6\x67\xbb\x67\xae\x85\x3c\x6e\xf3\x72\xa5\x4f\xf5\x3a" +
	"\x51\x0e\x52\x7f\x9b\x05\x68\x8c\x1f\x83\xd9\xab\x5b\xe0\xcd\x19"

// newDigest returns an empty digest, which will cover a stream's bytes from the given position on.
func newDigest(from uint64) *Digest {
	d := &Digest{From: from}
	copy(d.state[:], initialState)
	return d
}

// hasher is a SHA-256 hash that can resume from any Digest. Reusing one avoids an allocation for each append.
type hasher struct {
	hash.Hash
	buf []byte // a marshaled state
}

func newHasher() *hasher {
	return &hasher{sha256.New(), append(make([]byte, 0, len(sha256Magic)+digestBytes), sha256Magic...)}
}

func (h *hasher) resume(d *Digest) {
	h.buf = append(h.buf[:len(sha256Magic)], d.state[:]...)
	if err := h.Hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(h.buf); err != nil {
		panic("stream: state of a digest: " + err.Error()) // unreachable: the state always has the right length
	}
}

func (h *hasher) digest(from uint64) *Digest {
	d := &Digest{From: from}
	h.buf, _ = h.Hash.(encoding.BinaryAppender).AppendBinary(h.buf[:0]) // never fails
	copy(d.state[:], h.buf[len(sha256Magic):])
	return d
}

// writeLines hashes stored JSON messages, omitting the mark and the comma after each.
func (h *hasher) writeLines(stored []byte) {
	for len(stored) > 0 {
		end := bytes.IndexByte(stored, '\n')
		if end < 0 {
			end = len(stored) - 1
		}
		h.Write(trimSeparator(stored[:end]))
		h.Write(stored[end : end+1])
		stored = stored[end+1:]
	}
}

// length is the number of bytes that were hashed.
func (d *Digest) length() uint64 { return binary.BigEndian.Uint64(d.state[digestBytes-8:]) }

// append encodes the part of the hash state that is needed to resume hashing.
func (d *Digest) append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, d.From), d.length())
	if d.length() >= sha256.BlockSize {
		dst = append(dst, d.state[:sha256.Size]...)
	}
	return append(dst, d.state[sha256.Size:][:d.length()%sha256.BlockSize]...)
}

func (d *Decoder) digest() *Digest {
	s := newDigest(d.Uvarint())
	length := d.Uvarint()
	if length >= sha256.BlockSize {
		d.fill(s.state[:sha256.Size])
	}
	d.fill(s.state[sha256.Size:][:length%sha256.BlockSize])
	binary.BigEndian.PutUint64(s.state[digestBytes-8:], length)
	return s
}

// fill reads exactly len(dst) bytes. If fewer are left, it reads nothing and fails the decoder.
func (d *Decoder) fill(dst []byte) {
	if len(dst) > len(d.buf) {
		d.Fail()
		return
	}
	d.buf = d.buf[copy(dst, d.buf):]
}

// hashAheadBytes is the data size from which a command is hashed before Apply is called. Apply blocks all reads of the
// machine, so hashing a large append there would delay them.
const hashAheadBytes = 256 << 10

// Hashed holds the digests of a stream before and after an append. HashAhead computes it before the append is applied.
type Hashed struct{ before, after *Digest }

// HashAhead computes the stream digests that will result from the large commands of a log entry, so that Apply need not
// hash their data. The result maps a command's index in the entry to its digests. It is nil if no command is large.
//
// digestOf must return a stream's current digest, or nil. An earlier command may change that digest before the large
// command is applied. Apply then ignores the precomputed result, and hashes the data itself.
func HashAhead(entry []byte, digestOf func(Name) *Digest) (ahead map[int]*Hashed) {
	if len(entry) < hashAheadBytes {
		return nil
	}
	i := 0
	_ = EachInBatch(entry, func(c *Command) { // the error is reported when the entry is applied
		if len(c.Data) >= hashAheadBytes {
			if before := c.digestBefore(digestOf); before != nil {
				if ahead == nil {
					ahead = make(map[int]*Hashed)
				}
				ahead[i] = &Hashed{before, before.extend(newHasher(), c.Data, IsJSON(c.ContentType))}
			}
		}
		i++
	})
	return ahead
}

// digestBefore returns the digest that c.Data will extend: the stream's current digest for an append, and an empty
// digest for a create. It returns nil for other commands, if c.Data begins with a stream snapshot, or if the stream has
// no digest.
func (c *Command) digestBefore(digest func(Name) *Digest) *Digest {
	switch {
	case c.Snapshot != nil: // Data begins with the snapshot, not with the stream's bytes
		return nil
	case c.Op == OpAppend:
		return digest(c.Name)
	case c.Op == OpCreate && c.Fork != nil:
		return newDigest(c.Fork.At)
	case c.Op == OpCreate:
		return newDigest(0)
	}
	return nil
}

// Digest returns the digest of a stream, or nil if it has none. It may run concurrently with other read-only methods.
func (m *Machine) Digest(name Name) *Digest {
	if s, ok := m.streams.Get(name); ok {
		return s.digest
	}
	return nil
}
