package cold

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"ursula/core/base/buffer"
	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/lru"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// DefaultIndexMemory bounds the object indexes that a Reader keeps by default,
// in bytes.
const DefaultIndexMemory = 16 << 20

// ErrNoRange says that a cold object does not hold the range that was asked for.
var ErrNoRange = errors.New("range is not in the object")

// Reader reads objects from an object store. All methods may be called concurrently.
type Reader struct {
	store   objstore.Store
	blocks  *coldobject.Reader
	indexes *lru.Cache[coldobject.ID, *coldobject.Index]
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
		store: b, blocks: coldobject.NewReader(), indexes: lru.New[coldobject.ID, *coldobject.Index](indexMemory), pins: newPins(),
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
// *coldobject.CorruptionError, coldobject.ErrLimit, and those of the object store: with
// objstore.ErrNotFound the plan is outdated and should be made again.
func (p *Pin) ReadSpan(ctx context.Context, at stream.Cold, length int) (*Bytes, error) {
	r, size := p.reader, uint64(max(length, 0))
	if size > coldobject.MaxRead {
		return nil, fmt.Errorf("read span of %d bytes: %w", length, coldobject.ErrLimit)
	}
	buggify.Delay("cold: between a read plan and the read of its object")
	space := coldobject.Space(at.Offset, size)
	buf := r.buffers.Get(space)[:space]
	parts, err := r.blocks.Read(ctx, r.source(p.id(at.Object)), p.id(at.Object), at.Offset, size, buf)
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
	r, id := p.reader, p.id(at.Object)
	prefetch := func() bool {
		from, size, known := r.blocks.Place(id, at.Offset, length)
		if known {
			objstore.Ahead(ctx, r.store, id.Key(), from, size)
		}
		return known
	}
	if !prefetch() {
		objstore.Peek(ctx, r.store, id.Key(), coldobject.HeadSize, func(head []byte) {
			r.blocks.Learn(id, head)
			prefetch()
		})
	}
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
	if index, ok := r.indexes.Get(id); ok {
		return index, nil
	}
	object, err := r.store.Stat(ctx, id.Key())
	if err != nil {
		return nil, err
	}
	index, err := coldobject.ReadIndex(ctx, r.source(id), id, object.Size)
	r.damage.note(id, Damage{Index: true}, err)
	r.count.index(err)
	if err != nil {
		return nil, err
	}
	r.indexes.Add(id, index)
	return index, nil
}

// forget drops what the Reader knows of an object that was deleted.
func (r *Reader) forget(id coldobject.ID) {
	r.indexes.Remove(id)
	r.blocks.Forget(id)
}

func (r *Reader) source(id coldobject.ID) coldobject.Source {
	return objstore.Source{Store: r.store, Key: id.Key()}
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

// pins lets the sweeper learn, per group, when all reads that began before a
// moment have ended. Reads are counted by eras: retiring closes the era that
// is open, and its readers, with those of every era before it, are the ones to
// wait for.
type pins struct {
	mu     sync.Mutex
	groups map[uint32][]*era // oldest first; the last one is open
}

// era is a stretch of time in which reads began.
type era struct {
	readers int
	drained chan struct{} // closed when no reader of it or an earlier era is left
	notify  func()
}

func newPins() *pins { return &pins{groups: make(map[uint32][]*era)} }

// enter counts a read that begins now.
func (p *pins) enter(group uint32) *era {
	p.mu.Lock()
	defer p.mu.Unlock()
	open := p.open(group)
	open.readers++
	return open
}

// leave counts the end of a read.
func (p *pins) leave(group uint32, e *era) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.readers--
	invariants.Check(e.readers >= 0, "a pin is released once")
	p.settle(group)
}

// retire returns a channel that is closed once all reads that began before now
// have ended; notify is called then too. It must not wait, nor use p.
func (p *pins) retire(group uint32, notify func()) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	closing := p.open(group)
	closing.notify = notify
	p.groups[group] = append(p.groups[group], newEra())
	p.settle(group)
	return closing.drained
}

func (p *pins) open(group uint32) *era {
	eras := p.groups[group]
	if len(eras) == 0 {
		eras = []*era{newEra()}
		p.groups[group] = eras
	}
	return eras[len(eras)-1]
}

// settle lets go of closed eras from the oldest on, as far as they are empty.
func (p *pins) settle(group uint32) {
	eras := p.groups[group]
	for len(eras) > 1 && eras[0].readers == 0 {
		close(eras[0].drained)
		eras[0].notify()
		eras = eras[1:]
	}
	p.groups[group] = eras
}

func newEra() *era { return &era{drained: make(chan struct{})} }

// ReadStats counts what a Reader did since it was created.
type ReadStats struct {
	Reads    int64 // ranges
	Bytes    int64 // stream bytes in them
	Indexes  int64 // loaded from the object store
	Failures int64 // of both
}

// Stats returns the counts so far.
func (r *Reader) Stats() ReadStats {
	c := &r.count
	return ReadStats{Reads: c.reads.Load(), Bytes: c.bytes.Load(), Indexes: c.indexes.Load(), Failures: c.failures.Load()}
}

type readCounters struct{ reads, bytes, indexes, failures atomic.Int64 }

func (c *readCounters) read(length int, err error) {
	if err != nil {
		c.failures.Add(1)
		return
	}
	c.reads.Add(1)
	c.bytes.Add(int64(length))
}

func (c *readCounters) index(err error) {
	if err != nil {
		c.failures.Add(1)
		return
	}
	c.indexes.Add(1)
}

// Damage names a cold object that a read failed on, and the read if the object was there.
type Damage struct {
	Key    string `json:"key"`
	Index  bool   `json:"index,omitempty"`  // the read was of the object's index
	Offset uint64 `json:"offset,omitempty"` // otherwise of this span
	Length uint64 `json:"length,omitempty"`
}

// maxDamage bounds the damage that a Reader remembers until it is taken.
const maxDamage = 64

// damageLog counts reads of damaged objects, and remembers the latest.
type damageLog struct {
	mu     sync.Mutex
	reads  int64
	places []Damage
}

// note records a read of an object if its error says that the object is damaged.
func (l *damageLog) note(id coldobject.ID, read Damage, err error) {
	if err == nil {
		return
	}
	if damage := (*coldobject.CorruptionError)(nil); !errors.As(err, &damage) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads++
	if read.Key = id.Key(); len(l.places) < maxDamage {
		l.places = append(l.places, read)
	}
}

// Damaged is how often a read has found an object damaged or missing.
func (r *Reader) Damaged() int64 {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	return r.damage.reads
}

// CountMissing counts a read whose object is missing although its plan is current. The Reader
// cannot tell that from an outdated plan.
func (r *Reader) CountMissing() {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	r.damage.reads++
}

// TakeDamage returns the places where reads have found damage since the last call.
func (r *Reader) TakeDamage() (places []Damage) {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	places, r.damage.places = r.damage.places, nil
	return places
}
