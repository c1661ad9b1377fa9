package coldobject

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
)

// Compress converts a built object to the compressed format, version 3. If that would save less
// than an eighth of the size, it leaves the object unchanged. The values in o.Offsets stay valid,
// because they refer to the uncompressed payload. Blocks that do not compress are not copied: they
// still point to the bytes that were passed to Build.
//
// Checksums cover only the compressed bytes, so they would not reveal a fault of the encoder.
// Compress therefore decodes each frame as a reader does, and compares the result with the input.
// If they differ, it returns an error, and leaves the object unchanged and fit for use.
func (o *Object) Compress() error {
	return o.compress(func() encoder { return newEncoder() })
}

func (o *Object) compress(newEncoder func() encoder) error {
	if o.footer.version != versionPlain {
		return nil
	}
	c := compressor{id: o.ID, newEncoder: newEncoder}
	parts, lengths := [][]byte{nil}, make([]int, len(o.blocks)) // parts[0] is for the block table
	for i, block := range o.blocks {
		o.job.Yield()
		packed, err := c.block(uint64(i), block[1:])
		if err != nil {
			return fmt.Errorf("compress block %d: %w", i, err)
		}
		if packed != nil {
			block = [][]byte{packed}
		}
		parts, lengths[i] = append(parts, block...), sizeOf(block)-headerSize
	}
	if c.encoder == nil { // no block looked compressible
		return nil
	}
	parts[0] = encodeTable(o.ID, o.footer.data, lengths)
	f, index := o.footer, c.encoder.EncodeAll(o.index, nil)
	if err := c.check(index, o.index); err != nil {
		return fmt.Errorf("compress the index: %w", err)
	}
	f.version, f.index, f.indexSum = versionZstd, len(index), checksum(index)
	parts = append(parts, index, f.encode())
	if size := sizeOf(parts); saves(size, int(o.Size)) && len(index) <= MaxIndex {
		*o = Object{ID: o.ID, Parts: parts, Size: int64(size), Offsets: o.Offsets, footer: f}
	}
	return nil
}

// saves reports whether the compressed size is at least an eighth smaller than the plain size. A
// smaller saving is not worth the cost of decompressing on every read.
func saves(compressed, plain int) bool { return compressed <= plain-plain/8 }

func sizeOf(parts [][]byte) (n int) {
	for _, part := range parts {
		n += len(part)
	}
	return n
}

// compressor compresses the blocks of one object. Each object gets a new compressor, so that an
// idle node keeps no encoder in memory. That is cheap: creating a compressor takes less time than
// compressing one block.
type compressor struct {
	id         ID
	newEncoder func() encoder
	encoder    encoder  // nil until a block looks compressible
	decoder    *decoder // created with the encoder
	in, out    []byte
	decoded    []byte
}

// encoder appends the zstd frame of src to dst.
type encoder interface {
	EncodeAll(src, dst []byte) []byte
}

// block returns a compressed block with its header, or nil if the payload should stay uncompressed.
func (c *compressor) block(number uint64, payload [][]byte) ([]byte, error) {
	if !looksCompressible(payload) {
		return nil, nil
	}
	if c.encoder == nil {
		c.encoder, c.decoder, c.out = c.newEncoder(), newDecoder(), make([]byte, headerSize)
	}
	in := payload[0]
	if len(payload) > 1 {
		c.in = c.in[:0]
		for _, part := range payload {
			c.in = append(c.in, part...)
		}
		in = c.in
	}
	c.out = c.encoder.EncodeAll(in, c.out[:headerSize])
	frame := c.out[headerSize:]
	if !saves(len(frame), len(in)) {
		return nil, nil
	}
	if err := c.check(frame, in); err != nil {
		return nil, err
	}
	sealBlock(c.out, c.id, number, versionZstd, len(frame), checksum(frame))
	return bytes.Clone(c.out), nil
}

// check returns an error unless a frame decodes to the original bytes.
func (c *compressor) check(frame, original []byte) (err error) {
	c.decoded, err = c.decoder.decode(frame, len(original), c.decoded)
	if err == nil && !bytes.Equal(c.decoded, original) {
		return errors.New("the frame decodes to other bytes")
	}
	return err
}

// newEncoder returns a zstd encoder that starts no goroutines. It leaves out zstd's own checksum,
// because every block and the object's index already have one.
func newEncoder() *zstd.Encoder {
	encoder, err := zstd.NewWriter(nil,
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(BlockSize), zstd.WithSingleSegment(false),
		zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true),
		// Without this option, data without repetitions, such as the lengths in an index, is not
		// compressed.
		zstd.WithAllLitEntropyCompression(true))
	if err != nil {
		panic("coldobject: the encoder's options are constants: " + err.Error())
	}
	return encoder
}

// The sample that looksCompressible takes from a block: sampleRuns evenly spaced runs, each
// sampleRun bytes long. Blocks shorter than the sample are not compressed.
const (
	sampleRuns = 8
	sampleRun  = 32
	sampleSize = sampleRuns * sampleRun
)

// looksCompressible guesses from a sample whether a payload will compress. This skips encrypted or
// already compressed content without copying it, and takes much less time than computing the
// block's checksum.
//
// It counts the pairs of bytes that have the same value, anywhere in the sample. It returns true if
// there are far more such pairs than random data would have.
func looksCompressible(payload [][]byte) bool {
	size := sizeOf(payload)
	if size < sampleSize {
		return false
	}
	var seen [256]uint16
	pairs, passed := 0, 0 // passed counts the bytes of the slices already dropped from payload
	for run := range sampleRuns {
		for at, end := run*size/sampleRuns, run*size/sampleRuns+sampleRun; at < end; at++ {
			for at-passed >= len(payload[0]) {
				passed, payload = passed+len(payload[0]), payload[1:]
			}
			b := payload[0][at-passed]
			pairs += int(seen[b])
			seen[b]++
		}
	}
	// ofRandom is the expected number of pairs in random data: 127, with a standard deviation
	// of 11.
	const ofRandom = sampleSize * (sampleSize - 1) / 2 / 256
	return pairs > ofRandom*3/2
}
