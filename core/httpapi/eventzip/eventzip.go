// Package eventzip compresses long-lived responses with gzip, event by event.
//
// A client can decode everything that it has been sent: each event ends with an empty stored block,
// as after zlib's Z_SYNC_FLUSH. Between two events, a response keeps a checksum and the end of its
// last event, and no compressor. Responses that send the same event after the same event share both
// that text and the compressed bytes.
//
// The package does no I/O, and does not know the format of events.
package eventzip

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/klauspost/compress/flate"
)

const (
	// maxSmall is the size up to which an event is compressed against the previous one. A larger
	// event gains more from Huffman codes of its own.
	maxSmall = 2 << 10
	// maxHistory is how far an event may refer back into the previous one.
	maxHistory = 1 << 10
)

const (
	// header is the gzip header (RFC 1952, 2.3): DEFLATE, no name, no time.
	header     = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
	finalBlock = "\x03\x00" // empty, with fixed codes
)

// Compressor compresses the events of many responses. The zero value is ready. It is safe for
// concurrent use.
type Compressor struct {
	matchers sync.Pool

	// recent caches results by a hash of their input. The readers of a stream send an event at
	// about the same time, so a result needs to last only until the next garbage collection, and
	// weak pointers keep it out of the live heap.
	recent [1 << 12]atomic.Pointer[weak.Pointer[result]]
}

// result is a compressed event. It is immutable.
type result struct {
	history, event []byte // the input
	blocks         []byte
	tail           []byte // the history of the next event
}

// compress compresses event with history as its dictionary, or returns a cached result. history
// must not be modified later. hash covers both.
func (c *Compressor) compress(history, event []byte, hash uint32) *result {
	slot := &c.recent[hash%uint32(len(c.recent))]
	if known := slot.Load(); known != nil {
		if r := known.Value(); r != nil && bytes.Equal(r.event, event) && bytes.Equal(r.history, history) {
			return r
		}
	}
	r := &result{history: history, event: bytes.Clone(event)}
	r.tail = r.event[max(0, len(event)-maxHistory):]
	if len(event) > maxSmall {
		// An idle response must not keep the whole event.
		r.blocks, r.tail = deflateLarge(event), bytes.Clone(r.tail)
	} else {
		r.blocks = c.deflateSmall(history, event)
	}
	known := weak.Make(r)
	slot.Store(&known)
	return r
}

func (c *Compressor) deflateSmall(history, event []byte) []byte {
	m, _ := c.matchers.Get().(*matcher)
	if m == nil {
		m = new(matcher)
	}
	defer c.matchers.Put(m)
	return m.appendBlock(make([]byte, 0, 64), history, event) // enough for a typical small event
}

func deflateLarge(event []byte) []byte {
	var out bytes.Buffer
	_ = flate.StatelessDeflate(&out, event, false, nil) // a Buffer never fails
	// A blocked write holds the result, and the Buffer's capacity can exceed the event's size.
	return bytes.Clone(out.Bytes())
}

// NewBody starts the body of a response.
func (c *Compressor) NewBody() Body { return Body{compressor: c} }

// Body is the gzip encoding of one response. The caller must send all results of its methods, in
// order. It is not safe for concurrent use.
type Body struct {
	compressor *Compressor
	history    []byte
	previous   uint32 // hash of the last event
	crc, size  uint32
	started    bool
}

// Encode compresses an event, a part of one, or several. It keeps no reference to its argument. The
// result must not be modified, and stays valid.
func (b *Body) Encode(event []byte) []byte {
	if len(event) > maxSmall {
		b.history, b.previous = nil, 0
	}
	hash := crc32.ChecksumIEEE(event)
	r := b.compressor.compress(b.history, event, hash^bits.RotateLeft32(b.previous, 1))
	b.history, b.previous = r.tail, hash
	b.crc = crc32.Update(b.crc, crc32.IEEETable, event)
	b.size += uint32(len(event)) // modulo 2^32, as gzip defines it
	return b.withHeader(r.blocks)
}

// End returns the final DEFLATE block and the gzip trailer.
func (b *Body) End() []byte {
	return b.withHeader(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32([]byte(finalBlock), b.crc), b.size))
}

func (b *Body) withHeader(p []byte) []byte {
	if b.started {
		return p
	}
	b.started = true
	return append([]byte(header), p...)
}
