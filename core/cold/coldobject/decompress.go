package coldobject

import (
	"fmt"

	"github.com/klauspost/compress/zstd"

	"ursula/core/base/pacer"
)

// decoder decompresses blocks and indexes. It is not safe for concurrent use. It starts no
// goroutines, so it needs no Close.
type decoder struct {
	zstd  *zstd.Decoder
	block []byte // the last decompressed block
}

// decodeSlack is the number of spare bytes at the end of an output buffer. They let zstd copy whole
// machine words, even if the last word reaches beyond the end of the output.
const decodeSlack = 32

func newDecoder() *decoder {
	d, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(BlockSize),
		zstd.WithDecoderMaxMemory(MaxIndex), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		panic("coldobject: the decoder's options are constants: " + err.Error())
	}
	return &decoder{zstd: d}
}

// decode decompresses a zstd frame, and fails unless the result has exactly the given size. It
// reuses buf if that is large enough. It stops as soon as the output would not fit in the buffer,
// so a corrupt frame cannot exhaust memory.
func (d *decoder) decode(frame []byte, size int, buf []byte) ([]byte, error) {
	if cap(buf) < size+decodeSlack {
		buf = make([]byte, 0, size+decodeSlack)
	}
	content, err := d.zstd.DecodeAll(frame, buf[:0])
	if err != nil {
		// Do not wrap err, or callers could mistake it for an I/O error.
		return nil, fmt.Errorf("%w: zstd: %v", ErrFormat, err)
	}
	if len(content) != size {
		return nil, fmt.Errorf("%w: a frame has %d bytes instead of %d", ErrFormat, len(content), size)
	}
	return content, nil
}

// open verifies and decompresses one stored block of a compressed (version 3) object. The input
// must be exactly that block. The result has the given size, and is valid until the next call.
func (d *decoder) open(stored []byte, id ID, block uint64, size int) ([]byte, error) {
	version := uint16(versionZstd)
	if versionOf(stored) == versionPlain {
		version = versionPlain
	}
	payload, err := openBlock(stored, id, block, version)
	switch {
	case err != nil:
		return nil, err
	case headerSize+len(payload) != len(stored), version == versionPlain && len(payload) != size:
		return nil, fmt.Errorf("%w: a block of %d bytes contradicts the block table", ErrFormat, len(payload))
	case version == versionPlain:
		return payload, nil
	}
	d.block, err = d.decode(payload, size, d.block)
	return d.block, err
}

// expand returns the bytes [offset, offset+length) of an object's uncompressed payload. It verifies
// and decompresses the blocks that hold them.
//
// It works in place. On entry, buf must start with those blocks as they are stored, and must be
// Space(offset, length) bytes long. The blocks are expanded from last to first, so that the output
// never overwrites a block that is still compressed.
func (d *decoder) expand(job *pacer.Job, buf []byte, l layout, id ID, offset, length uint64) ([][]byte, error) {
	first := offset / BlockSize
	parts := make([][]byte, blocksOf(offset+length)-first)
	for i := len(parts) - 1; i >= 0; i-- {
		job.Yield()
		block := first + uint64(i)
		begin := block * BlockSize
		stored := buf[l.starts[block]-l.starts[first] : l.starts[block+1]-l.starts[first]]
		content, err := d.open(stored, id, block, int(min(l.data-begin, BlockSize)))
		if err != nil {
			return nil, corrupt(id, int64(l.starts[block]), err)
		}
		wanted := content[max(offset, begin)-begin : min(offset+length-begin, BlockSize)]
		parts[i] = buf[i*stride:][:len(wanted):len(wanted)]
		copy(parts[i], wanted)
	}
	return parts, nil
}
