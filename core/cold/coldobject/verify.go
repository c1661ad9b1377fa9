package coldobject

import (
	"bytes"
	"context"
	"fmt"
)

// Verify checks that content is the complete, intact object with the given id. The object's index
// and all its blocks must match their checksums, and whatever is compressed must decompress without
// error.
func Verify(ctx context.Context, id ID, content []byte) error {
	return VerifyStored(ctx, Memory(content), id, int64(len(content)))
}

// VerifyStored is Verify for an object of the given size that is not in memory. It reads a few
// blocks at a time. Its errors are those of Reader.Read.
func VerifyStored(ctx context.Context, src Source, id ID, size int64) error {
	index, err := ReadIndex(ctx, src, id, size)
	if err != nil {
		return err
	}
	f := index.footer
	head := func(ctx context.Context, src Source) (layout, error) { return verifyHead(ctx, src, f, size) }
	if _, err = head(ctx, src); suspect(src, err) {
		_, err = reread(ctx, src, id, head)
	}
	if err != nil {
		return err
	}
	r, buf := NewReader(), make([]byte, Space(0, min(f.data, verifyStep)))
	for at := uint64(0); at < f.data; at += verifyStep {
		if _, err := r.Read(ctx, src, id, at, min(f.data-at, verifyStep), buf); err != nil {
			return err
		}
	}
	return nil
}

// verifyHead returns an object's layout, and checks that it agrees with the footer.
func verifyHead(ctx context.Context, src Source, f footer, size int64) (layout, error) {
	q := request{src: src, id: f.id, buf: make([]byte, min(size, HeadSize))}
	head, err := q.fetch(ctx, 0, int64(len(q.buf)))
	if err != nil {
		return layout{}, err
	}
	l, err := decodeLayout(head, f.id)
	if err != nil {
		return l, err
	}
	if l.compressed() != (f.version == versionZstd) ||
		l.compressed() && (l.data != f.data || int64(l.starts[len(l.starts)-1])+int64(f.index)+footerSize != size) {
		return l, corrupt(f.id, 0, fmt.Errorf("%w: its beginning contradicts its footer", ErrFormat))
	}
	return l, nil
}

// verifyStep is how many bytes of uncompressed payload Verify checks at a time. It limits the size
// of Verify's buffer.
const verifyStep = 4 * BlockSize

// Memory is a Source that reads an object's stored bytes from a byte slice.
type Memory []byte

// ReadAt implements Source.
func (m Memory) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(m).ReadAt(dst, offset)
}
