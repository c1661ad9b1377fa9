package stream

import (
	"bytes"
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"hash"
	"sync"
	"sync/atomic"
)

// Digest is the running SHA-256 of a stream's bytes from position From. A JSON stream is hashed as
// NDJSON: each message followed by a newline. A Digest's value never changes; an append replaces it
// with a new one.
//
// The value may not be computed yet (see Command.Deferred). The first caller that needs it computes
// it, or waits for the goroutine that does. A Digest is safe for concurrent use.
type Digest struct {
	From uint64 // position of the first byte
	// state is the hash state as crypto/sha256 marshals it, without the magic number; read it with
	// resolved.
	state [digestBytes]byte
	// pending is nil once state is computed, which releases the bytes and the earlier digest.
	pending atomic.Pointer[unhashed]
}

// unhashed holds the inputs of a digest that is not computed yet.
type unhashed struct {
	once   sync.Once
	before *Digest
	stored []byte
	json   bool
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

// extend returns a new digest that also covers the given bytes. JSON must be in the stored form
// that FrameJSON produces.
func (d *Digest) extend(h *hasher, stored []byte, json bool) *Digest {
	h.resume(d)
	if json {
		h.writeLines(stored)
	} else {
		h.Write(stored)
	}
	return h.digest(d.From)
}

// extendLater is like extend, but hashes nothing until the value is needed. The bytes must never
// change.
func (d *Digest) extendLater(stored []byte, json bool) *Digest {
	next := &Digest{From: d.From}
	next.pending.Store(&unhashed{before: d, stored: stored, json: json})
	return next
}

// Resolve computes the digest's value, unless it is known already.
func (d *Digest) Resolve() {
	if p := d.pending.Load(); p != nil {
		p.once.Do(func() {
			d.state = p.before.extend(newHasher(), p.stored, p.json).state
			d.pending.Store(nil)
		})
	}
}

// resolved returns the hash state, which the caller must not modify.
func (d *Digest) resolved() []byte {
	d.Resolve()
	return d.state[:]
}

// initialState is SHA-256's initial hash value (FIPS 180-4, 5.3.3). The running hash stays at this
// value until the first 64-byte block of input is complete.
const initialState = "\x6a\x09\xe6\x67\xbb\x67\xae\x85\x3c\x6e\xf3\x72\xa5\x4f\xf5\x3a" +
	"\x51\x0e\x52\x7f\x9b\x05\x68\x8c\x1f\x83\xd9\xab\x5b\xe0\xcd\x19"

// newDigest returns an empty digest, which will cover a stream's bytes from the given position on.
func newDigest(from uint64) *Digest {
	d := &Digest{From: from}
	copy(d.state[:], initialState)
	return d
}

// hasher is a SHA-256 hash that can resume from any Digest. Reusing one avoids an allocation for
// each append.
type hasher struct {
	hash.Hash
	buf []byte // a marshaled state
}

func newHasher() *hasher {
	return &hasher{sha256.New(), append(make([]byte, 0, len(sha256Magic)+digestBytes), sha256Magic...)}
}

func (h *hasher) resume(d *Digest) {
	h.buf = append(h.buf[:len(sha256Magic)], d.resolved()...)
	if err := h.Hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(h.buf); err != nil {
		// Unreachable: the state always has the right length.
		panic("stream: state of a digest: " + err.Error())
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
func (d *Digest) length() uint64 { return binary.BigEndian.Uint64(d.resolved()[digestBytes-8:]) }

// append encodes the part of the hash state that is needed to resume hashing.
func (d *Digest) append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, d.From), d.length())
	if d.length() >= sha256.BlockSize {
		dst = append(dst, d.resolved()[:sha256.Size]...)
	}
	return append(dst, d.resolved()[sha256.Size:][:d.length()%sha256.BlockSize]...)
}

func (d *Decoder) digest() *Digest { return d.digestIn(nil) }

// digestIn reuses the memory of s, unless that is nil.
func (d *Decoder) digestIn(s *Digest) *Digest {
	if s == nil {
		s = new(Digest)
	}
	*s = Digest{From: d.Uvarint()}
	copy(s.state[:], initialState)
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
