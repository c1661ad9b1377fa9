package cold

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"ursula/core/base/buffer"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// DefaultIndexMemory bounds the object indexes that a Reader keeps by default,
// in bytes.
const DefaultIndexMemory = 16 << 20

// ErrNoRange says that a cold object does not hold the range that was asked for.
var ErrNoRange = errors.New("range is not in the object")

// Reader reads objects from a bucket. All methods may be called concurrently.
type Reader struct {
	bucket  objstore.Store
	indexes *indexes
	buffers buffer.Pool
	pins    *pins
	damage  damageLog
	count   readCounters
}

// NewReader returns a Reader that keeps object indexes in up to indexMemory
// bytes; 0 means DefaultIndexMemory.
func NewReader(b objstore.Store, indexMemory int) *Reader {
	if indexMemory == 0 {
		indexMemory = DefaultIndexMemory
	}
	return &Reader{
		bucket: b, indexes: newIndexes(indexMemory), pins: newPins(),
		buffers: buffer.Pool{Smallest: coldobject.Space(0, coldobject.BlockSize)},
	}
}

// Pin keeps this node from deleting objects of a group. Take it before making the
// read plan, read the planned objects through it, and release it soon.
func (r *Reader) Pin(group uint32) *Pin {
	return &Pin{reader: r, group: group, era: r.pins.enter(group)}
}

// Pin is a read under way; see Reader.Pin. Its methods may be called
// concurrently, but none after Release.
type Pin struct {
	reader *Reader
	group  uint32
	era    *era
}

// Release ends the read. Bytes that were read stay valid until they are
// released themselves.
func (p *Pin) Release() { p.reader.pins.leave(p.group, p.era) }

// ReadSpan reads length bytes, at most coldobject.MaxRead, from a place that a
// read plan named, and verifies them. Errors are
// *coldobject.CorruptionError, coldobject.ErrLimit, and those of the bucket: with
// objstore.ErrNotFound the plan is outdated and should be made again.
func (p *Pin) ReadSpan(ctx context.Context, at stream.Cold, length int) (*Bytes, error) {
	r, size := p.reader, uint64(max(length, 0))
	if size > coldobject.MaxRead {
		return nil, fmt.Errorf("read span of %d bytes: %w", length, coldobject.ErrLimit)
	}
	space := coldobject.Space(at.Offset, size)
	buf := r.buffers.Get(space)[:space]
	parts, err := coldobject.Read(ctx, r.source(p.id(at.Object)), p.id(at.Object), at.Offset, size, buf)
	r.damage.note(p.id(at.Object), Damage{Offset: at.Offset, Length: size}, err)
	r.count.read(length, err)
	if err != nil {
		r.buffers.Put(buf)
		return nil, err
	}
	return &Bytes{Parts: parts, buf: buf, pool: &r.buffers}, nil
}

// Ahead says that length bytes from a place on will be read soon. It does not wait.
func (p *Pin) Ahead(ctx context.Context, at stream.Cold, length uint64) {
	from, size := coldobject.Place(at.Offset, length)
	objstore.Source{Bucket: p.reader.bucket, Key: p.id(at.Object).Key()}.Ahead(ctx, from, size)
}

// RecordEnds returns the offsets within (from, to] at which records of a stream
// end, for a range [from, to) that begins at a place in an object and lies in it. It returns ErrNoRange
// when the object does not hold all of it, and otherwise fails like ReadSpan.
func (p *Pin) RecordEnds(ctx context.Context, at stream.Cold, name stream.Name, from, to uint64) (iter.Seq[uint64], error) {
	id := p.id(at.Object)
	index, err := p.reader.index(ctx, id)
	if err != nil {
		return nil, err
	}
	e, ok := index.Find(name, at.Offset)
	if !ok || from != e.From+at.Offset-e.Offset || to > e.To {
		return nil, fmt.Errorf("%w: [%d, %d) of %s in %s", ErrNoRange, from, to, name, id.Key())
	}
	return e.Ends(from, to), nil
}

func (p *Pin) id(object uint64) coldobject.ID { return coldobject.Of(p.group, object) }

// index returns a cold object's index. Readers that miss it at the same time each
// load it: rare, and cheaper than making one wait under another's context.
func (r *Reader) index(ctx context.Context, id coldobject.ID) (*coldobject.Index, error) {
	if index, ok := r.indexes.get(id); ok {
		return index, nil
	}
	object, err := r.bucket.Stat(ctx, id.Key())
	if err != nil {
		return nil, err
	}
	index, err := coldobject.ReadIndex(ctx, r.source(id), id, object.Size)
	r.damage.note(id, Damage{Index: true}, err)
	r.count.index(err)
	if err != nil {
		return nil, err
	}
	r.indexes.add(id, index)
	return index, nil
}

func (r *Reader) source(id coldobject.ID) coldobject.Source {
	return objstore.Source{Bucket: r.bucket, Key: id.Key()}
}

// Bytes are the bytes of a span.
type Bytes struct {
	Parts [][]byte // in order; valid until Release

	buf  []byte
	pool *buffer.Pool
}

// Release gives the memory back to the pool; a second call does nothing. Without it
// the garbage collector frees the memory.
func (b *Bytes) Release() {
	if b.buf != nil {
		b.pool.Put(b.buf)
		b.buf, b.Parts = nil, nil
	}
}
