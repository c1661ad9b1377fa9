package coldobject

import (
	"bytes"
	"context"
	"fmt"
)

// Verify checks that content is the complete, intact object with the given id. The object's index and all its blocks
// must match their checksums, and whatever is compressed must decompress without error.
func Verify(ctx context.Context, id ID, content []byte) error {
	src := memory(content)
	index, err := ReadIndex(ctx, src, id, int64(len(content)))
	if err != nil {
		return err
	}
	l, err := decodeLayout(content, id)
	if err != nil {
		return err
	}
	f := index.footer
	if l.compressed() != (f.version == versionZstd) ||
		l.compressed() && (l.data != f.data || int(l.starts[len(l.starts)-1])+f.index+footerSize != len(content)) {
		return corrupt(id, 0, fmt.Errorf("%w: its beginning contradicts its footer", ErrFormat))
	}
	r, buf := NewReader(), make([]byte, Space(0, min(f.data, verifyStep)))
	for at := uint64(0); at < f.data; at += verifyStep {
		if _, err := r.Read(ctx, src, id, at, min(f.data-at, verifyStep), buf); err != nil {
			return err
		}
	}
	return nil
}

// verifyStep is how many bytes of uncompressed payload Verify checks at a time. It limits the size of Verify's buffer.
const verifyStep = 4 * BlockSize

// memory is a Source that reads an object's stored bytes from a byte slice.
type memory []byte

// ReadAt implements Source.
func (m memory) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(m).ReadAt(dst, offset)
}
