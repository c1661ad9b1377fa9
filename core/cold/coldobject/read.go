package coldobject

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"

	"ursula/core/base/lru"
	"ursula/core/base/pacer"
)

// Source is an object that can be read at an offset. ReadAt fills dst or returns an error. Only an
// unwrapped io.EOF means the end of the object; an error that wraps io.EOF is a broken connection.
//
// Reads report damage only after objstore.Confirm has confirmed it, with a context of
// objstore.Reread.
type Source interface {
	ReadAt(ctx context.Context, dst []byte, offset int64) (int, error)
}

// Space is how many bytes of buffer a Read of [offset, offset+length) needs.
func Space(offset, length uint64) int {
	if length == 0 {
		return 0
	}
	first, last := offset/BlockSize, (offset+length-1)/BlockSize
	return int(last-first+1) * stride
}

// layoutsMemory is the size, in bytes, of a Reader's cache of block layouts. It suffices for about
// 6000 compressed objects of 8 MiB, or for 20,000 small or uncompressed ones.
const layoutsMemory = 4 << 20

// Reader reads ranges of objects. The first read of an object may take two requests: one for the
// positions of the object's blocks (its layout), and one for the blocks. The Reader caches the
// layout, so that later reads take one request. All methods may be called concurrently.
type Reader struct {
	layouts *lru.Cache[ID, layout]
	// own is the decoder of the read that holds ownInUse, and is created on first use. A Reader
	// without concurrent reads must not use the pool: that keeps the Reader, a decoder and its last
	// input alive for another garbage collection, and many short-lived Readers would inflate the
	// heap.
	own      *decoder
	ownInUse sync.Mutex
	// decoders holds further decoders for reuse. The pool is not global because of tests that use
	// testing/synctest. A decoder holds a channel, and a channel that one such test has created
	// must not be used outside that test.
	decoders sync.Pool
}

// NewReader returns a Reader with an empty cache.
func NewReader() *Reader {
	return &Reader{layouts: lru.New[ID, layout](layoutsMemory), decoders: sync.Pool{New: func() any { return newDecoder() }}}
}

// Read is like Reader.Read, without a cache. Use it for an object that is read only once.
func Read(ctx context.Context, src Source, id ID, offset, length uint64, buf []byte) ([][]byte, error) {
	return NewReader().Read(ctx, src, id, offset, length, buf)
}

// Forget drops the cached layout of an object.
func (r *Reader) Forget(id ID) { r.layouts.Remove(id) }

// Learn caches the positions of an object's blocks, which saves the next Read a request. The head
// argument must be the object's first HeadSize bytes, or the whole object if it is shorter. If head
// is damaged, Learn caches nothing, and leaves it to the next Read to report the damage.
func (r *Reader) Learn(id ID, head []byte) {
	if l, err := decodeLayout(head, id); err == nil {
		r.layouts.Add(id, l)
	}
}

// StoredRange says which bytes of the stored object a Read of [offset, offset+length) will request,
// so that the caller can prefetch them. The result may reach beyond the object's end. If the Reader
// has not cached the positions of the object's blocks, ok is false, and the result is that for an
// uncompressed object.
func (r *Reader) StoredRange(id ID, offset, length uint64) (from, size int64, ok bool) {
	l, known := r.layouts.Get(id)
	from, size = l.storedRange(offset, length)
	return from, size, known
}

// Read returns the bytes [offset, offset+length) of an object's uncompressed payload. The results
// are slices of buf, which must be at least Space(offset, length) bytes long. Read fetches and
// verifies every block that overlaps the range. The error is a *CorruptionError, formats.ErrNewer,
// an error of the source or of objstore.Confirm, or ErrLimit for a range beyond MaxRead or MaxData.
func (r *Reader) Read(ctx context.Context, src Source, id ID, offset, length uint64, buf []byte) ([][]byte, error) {
	if length > MaxRead || offset > MaxData || len(buf) < Space(offset, length) {
		return nil, fmt.Errorf("read %s: %w: [%d, +%d) into %d bytes", id.Key(), ErrLimit, offset, length, len(buf))
	}
	if length == 0 {
		return nil, nil
	}
	q := request{src: src, id: id, offset: offset, length: length, buf: buf[:Space(offset, length)]}
	parts, err := r.read(ctx, q)
	if suspect(src, err) {
		return reread(ctx, src, id, func(ctx context.Context, src Source) ([][]byte, error) {
			q.src, q.uncached = src, true
			return r.read(ctx, q)
		})
	}
	return parts, err
}

func (r *Reader) read(ctx context.Context, q request) (parts [][]byte, err error) {
	l, known := r.layouts.Get(q.id)
	known = known && !q.uncached
	var tableErr error
	if !known {
		if err := q.readHead(ctx); err != nil {
			return nil, err
		}
		// Do not fail yet if the layout cannot be decoded. Damage to the first block's header can
		// make an uncompressed object look compressed, although its other blocks are still
		// readable. After an error, l is the zero layout, so the object is read as uncompressed.
		// Report tableErr only if that read finds damage too.
		l, tableErr = decodeLayout(q.head, q.id)
	}
	if l.compressed() {
		parts, err = r.readCompressed(ctx, &q, l)
	} else {
		parts, err = q.readPlain(ctx)
	}
	switch {
	case err == nil && !known && tableErr == nil:
		r.layouts.Add(q.id, l)
	case err != nil && IsCorrupt(err):
		r.Forget(q.id) // the cached layout may have been read from a damaged response
		err = cmp.Or(tableErr, err)
	}
	return parts, err
}

func (r *Reader) readCompressed(ctx context.Context, q *request, l layout) ([][]byte, error) {
	from, size := l.storedRange(q.offset, q.length)
	if q.offset+q.length > l.data {
		return nil, corrupt(q.id, from, ErrTruncated)
	}
	stored, err := q.fetch(ctx, from, size)
	if err != nil {
		return nil, err
	}
	if int64(len(stored)) < size {
		return nil, corrupt(q.id, from+int64(len(stored)), ErrTruncated)
	}
	var d *decoder // taken after the fetch, so that waiting readers hold no decoder
	if r.ownInUse.TryLock() {
		defer r.ownInUse.Unlock()
		if r.own == nil {
			r.own = newDecoder()
		}
		d = r.own
	} else {
		d = r.decoders.Get().(*decoder)
		defer r.decoders.Put(d)
	}
	return d.expand(pacer.From(ctx), q.buf, l, q.id, q.offset, q.length)
}

// request holds the arguments of Reader.Read, and the bytes that one attempt at that read has
// fetched so far.
type request struct {
	src            Source
	id             ID
	offset, length uint64
	buf            []byte
	uncached       bool // ignore a cached layout, so that all attempts request the same bytes

	head  []byte // the object's first bytes, a slice of buf; nil unless readHead has read them
	whole bool   // the head field holds the entire object
}

// readHead reads the beginning of the object into q.head. A compressed object has its block table
// there, which says where each block is stored.
//
// If the requested range begins in the first block, readHead reads on to the end of that range, to
// save a second request. It cannot know yet where the range ends in the stored object, so it reads
// as many bytes as an uncompressed object would need. Those bytes nearly always include the whole
// range in a compressed object too.
func (q *request) readHead(ctx context.Context) error {
	size := int64(HeadSize)
	if q.offset < BlockSize {
		size = int64(len(q.buf))
	}
	head, err := q.fetch(ctx, 0, size)
	q.head, q.whole = head, int64(len(head)) < size
	return err
}

// fetch reads size bytes of the stored object, starting at from, into the start of q.buf. The
// result is shorter if the object ends before that. If q.head already has the bytes, fetch takes
// them from there and makes no request.
func (q *request) fetch(ctx context.Context, from, size int64) ([]byte, error) {
	dst, have := q.buf[:size], int64(len(q.head))
	switch {
	case from == 0 && (q.whole || size <= have):
		return dst[:min(size, have)], nil
	case q.whole || from+size <= have:
		return dst[:copy(dst, q.head[min(from, have):])], nil
	}
	n, err := q.src.ReadAt(ctx, dst, from)
	if n < len(dst) && err != io.EOF {
		return nil, fmt.Errorf("read %s: %w", q.id.Key(), err)
	}
	return dst[:n], nil
}

func (q *request) readPlain(ctx context.Context) ([][]byte, error) {
	stored, err := q.fetch(ctx, blockStart(q.offset/BlockSize), int64(len(q.buf)))
	if err != nil {
		return nil, err
	}
	return extractPlain(stored, q.id, q.offset, q.length)
}

// extractPlain returns the range [offset, offset+length) of an uncompressed object's payload. The
// stored blocks that hold this range must be at the start of buf. extractPlain verifies each of
// them.
func extractPlain(buf []byte, id ID, offset, length uint64) ([][]byte, error) {
	parts := make([][]byte, 0, length/BlockSize+2)
	skip := offset % BlockSize
	for block := offset / BlockSize; length > 0; block++ {
		payload, err := openBlock(buf, id, block, versionPlain)
		if err != nil {
			return nil, corrupt(id, blockStart(block), err)
		}
		// Only an object's last block can have less than BlockSize bytes. So if this block lacks
		// some of the requested bytes, no later block has them: the object is truncated.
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
