package coldobject

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// footerSize is the fixed size of the footer, the object's last bytes.
const footerSize = 56

// magic ends every object.
const magic = "ursucold"

// blockShift is the base-2 logarithm of BlockSize, as recorded in the footer.
const blockShift = 16

// footer describes the rest of the object.
type footer struct {
	version    uint16
	id         ID
	ranges     int
	data       uint64 // total uncompressed payload, in bytes
	index      int    // bytes of the stored index
	plainIndex int    // bytes of the index after decompression
	indexSum   uint32 // checksum of the stored index
}

// plainSize returns the size that the whole object would have in the uncompressed format,
// version 2.
func (f footer) plainSize() int64 { return physicalSize(f.data) + int64(f.plainIndex) + footerSize }

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func (f footer) encode() []byte {
	b := make([]byte, 4, footerSize)
	b = binary.LittleEndian.AppendUint16(b, f.version)
	b = binary.LittleEndian.AppendUint16(b, blockShift)
	b = binary.LittleEndian.AppendUint32(b, f.id.Group)
	b = binary.LittleEndian.AppendUint32(b, uint32(f.ranges))
	b = binary.LittleEndian.AppendUint64(b, f.id.Object)
	b = binary.LittleEndian.AppendUint64(b, f.data)
	b = binary.LittleEndian.AppendUint64(b, uint64(f.index))
	b = binary.LittleEndian.AppendUint32(b, f.indexSum)
	if f.version == versionPlain {
		b = binary.LittleEndian.AppendUint32(b, 0)
	} else {
		b = binary.LittleEndian.AppendUint32(b, uint32(f.plainIndex))
	}
	b = append(b, magic...)
	binary.LittleEndian.PutUint32(b, checksum(b[4:]))
	return b
}

// decodeFooter decodes a footer, and checks it against the object's expected ID and size.
func decodeFooter(b []byte, id ID, size int64) (footer, error) {
	version := binary.LittleEndian.Uint16(b[4:])
	switch {
	case string(b[48:footerSize]) != magic:
		return footer{}, fmt.Errorf("%w: no magic at its end", ErrFormat)
	case checksum(b[4:footerSize]) != binary.LittleEndian.Uint32(b):
		return footer{}, ErrChecksum
	case version != versionPlain && version != versionZstd:
		return footer{}, versionError(version)
	case binary.LittleEndian.Uint16(b[6:]) != blockShift:
		return footer{}, fmt.Errorf("%w: block size", ErrFormat)
	}
	f := footer{
		version:  version,
		id:       ID{Group: binary.LittleEndian.Uint32(b[8:]), Object: binary.LittleEndian.Uint64(b[16:])},
		ranges:   int(binary.LittleEndian.Uint32(b[12:])),
		data:     binary.LittleEndian.Uint64(b[24:]),
		indexSum: binary.LittleEndian.Uint32(b[40:]),
	}
	index := binary.LittleEndian.Uint64(b[32:])
	plainIndex := index
	if version == versionZstd {
		plainIndex = uint64(binary.LittleEndian.Uint32(b[44:]))
	}
	if f.data > MaxData || max(index, plainIndex) > MaxIndex {
		return footer{}, fmt.Errorf("%w: %d bytes of data, %d of index", ErrFormat, f.data, max(index, plainIndex))
	}
	f.index, f.plainIndex = int(index), int(plainIndex)
	return f, f.check(id, size)
}

// check compares the footer with the id and size that the reader expects.
func (f footer) check(id ID, size int64) error {
	if f.id != id {
		return fmt.Errorf("%w: it is %s", ErrFormat, f.id.Key())
	}
	if f.version == versionPlain && f.plainSize() != size || int64(f.index)+footerSize > size {
		return fmt.Errorf("%w: object of %d bytes", ErrFormat, size)
	}
	return nil
}

// PlainSize reads an object's footer, and returns the size that the object would have without
// compression. The size argument is the object's stored size. The error is a *CorruptionError or an
// error from src.
func PlainSize(ctx context.Context, src Source, id ID, size int64) (int64, error) {
	f, _, err := readFooter(ctx, src, id, size, footerSize)
	return f.plainSize(), err
}

// readFooter reads up to n bytes at the end of an object, and returns the decoded footer and the
// bytes read.
func readFooter(ctx context.Context, src Source, id ID, size, n int64) (f footer, tail []byte, err error) {
	if size < footerSize {
		return f, nil, corrupt(id, 0, ErrTruncated)
	}
	if tail, err = readEnd(ctx, src, id, size, min(size, n)); err != nil {
		return f, nil, err
	}
	if f, err = decodeFooter(tail[len(tail)-footerSize:], id, size); err != nil {
		return f, nil, corrupt(id, size-footerSize, err)
	}
	return f, tail, nil
}
