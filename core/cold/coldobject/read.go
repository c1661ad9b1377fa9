package coldobject

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
)

// Source is an object that can be read at an offset. ReadAt fills dst or says
// why not; io.EOF means that the object ends there.
//
// A Source may also be a Copy.
type Source interface {
	ReadAt(ctx context.Context, dst []byte, offset int64) (int, error)
}

// Copy is a Source that may be damaged while the object is not. Forget drops the copy and
// reports whether there may have been one. Those who find damage then read once more.
type Copy interface {
	Source
	Forget() bool
}

func damagedCopy(src Source, err error) bool {
	if damage := (*CorruptionError)(nil); !errors.As(err, &damage) {
		return false
	}
	c, ok := src.(Copy)
	return ok && c.Forget()
}

// Space is how many bytes of buffer a Read of [offset, offset+length) needs.
func Space(offset, length uint64) int {
	if length == 0 {
		return 0
	}
	first, last := offset/BlockSize, (offset+length-1)/BlockSize
	return int(last-first+1) * stride
}

// Place returns where in an object the blocks of a Read of [offset, offset+length) lie, in bytes.
// The last one may end earlier.
func Place(offset, length uint64) (from, size int64) {
	return blockStart(offset / BlockSize), int64(Space(offset, length))
}

// Read returns the logical bytes [offset, offset+length) of an object, as
// parts that lie inside buf, which must have Space bytes. It reads and
// verifies the whole blocks around them. Errors are *CorruptionError, those of
// the source, and ErrLimit for a length beyond MaxRead or MaxData.
func Read(ctx context.Context, src Source, id ID, offset, length uint64, buf []byte) ([][]byte, error) {
	if length > MaxRead || offset > MaxData || len(buf) < Space(offset, length) {
		return nil, fmt.Errorf("read %s: %w: [%d, +%d) into %d bytes", id.Key(), ErrLimit, offset, length, len(buf))
	}
	if length == 0 {
		return nil, nil
	}
	parts, err := readBlocks(ctx, src, id, offset, length, buf[:Space(offset, length)])
	if damagedCopy(src, err) {
		return readBlocks(ctx, src, id, offset, length, buf[:Space(offset, length)])
	}
	return parts, err
}

func readBlocks(ctx context.Context, src Source, id ID, offset, length uint64, buf []byte) ([][]byte, error) {
	n, err := src.ReadAt(ctx, buf, blockStart(offset/BlockSize))
	if n < len(buf) && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s: %w", id.Key(), err)
	}
	return cut(buf[:n], id, offset, length)
}

// cut verifies consecutive blocks and returns the payload that was asked for.
func cut(buf []byte, id ID, offset, length uint64) ([][]byte, error) {
	parts := make([][]byte, 0, length/BlockSize+2)
	skip := offset % BlockSize
	for block := offset / BlockSize; length > 0; block++ {
		payload, err := openBlock(buf, id, block)
		if err != nil {
			return nil, err
		}
		// A short block is the last one; it must reach as far as was asked for.
		if want := min(length, BlockSize-skip); skip+want > uint64(len(payload)) {
			return nil, corrupt(id, blockStart(block), ErrTruncated)
		}
		part := payload[skip:min(uint64(len(payload)), skip+length)]
		parts = append(parts, part)
		length -= uint64(len(part))
		skip, buf = 0, buf[headerSize+len(payload):]
	}
	return parts, nil
}

// Verify returns an error unless content is the whole object with this id: the
// index and every block must match their checksums.
func Verify(ctx context.Context, id ID, content []byte) error {
	src := memory(content)
	index, err := ReadIndex(ctx, src, id, int64(len(content)))
	if err != nil {
		return err
	}
	var end uint64
	for _, e := range index.Entries() {
		end = max(end, e.Offset+e.To-e.From)
	}
	buf := make([]byte, Space(0, min(end, MaxRead)))
	for at := uint64(0); at < end; at += MaxRead {
		if _, err := Read(ctx, src, id, at, min(end-at, MaxRead), buf); err != nil {
			return err
		}
	}
	return nil
}

// memory is an object that is held in memory.
type memory []byte

// ReadAt implements Source.
func (m memory) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(m).ReadAt(dst, offset)
}
