package cold

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"ursula/core/base/buffer"
	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/lru"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// DefaultIndexMemory is the default size, in bytes, of a Reader's cache of object indexes.
const DefaultIndexMemory = 16 << 20

// Reader reads objects from an object store. All methods may be called concurrently.
type Reader struct {
	store   objstore.Store
	blocks  *coldobject.Reader
	indexes *lru.Cache[coldobject.ID, *coldobject.Index]
	buffers buffer.Pool
	pins    *pins
	damage  damageLog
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

// Pin keeps this node from deleting the group's objects that a read may need. Use it in this order:
//  1. Call Pin.
//  2. Make the read plan: look up in the group's state where the bytes are stored.
//  3. Read the planned objects with the methods of the returned Pin.
//  4. Call Release soon, because deletions wait for it.
func (r *Reader) Pin(group uint32) *Pin {
	return &Pin{reader: r, group: group, era: r.pins.enter(group)}
}

// Pin represents a read in progress; see Reader.Pin. Its group only says whose deletions wait: a
// location names its own object. Its methods may be called concurrently, but not after Release.
type Pin struct {
	reader *Reader
	group  uint32
	era    *era
}

// Release ends the read and allows deletions again. The Bytes that ReadSpan returned stay valid
// until their own Release.
func (p *Pin) Release() { p.reader.pins.leave(p.group, p.era) }

// ReadSpan reads and verifies length bytes from a location in a read plan. The length must not
// exceed coldobject.MaxRead.
//
// On failure, the error is a *coldobject.CorruptionError, coldobject.ErrLimit, or an error of the
// object store. objstore.ErrNotFound usually means that the read plan is outdated, so the caller
// should make a new plan.
func (p *Pin) ReadSpan(ctx context.Context, at stream.Cold, length int) (*Bytes, error) {
	r, id, size := p.reader, coldobject.At(at), uint64(max(length, 0))
	if size > coldobject.MaxRead {
		return nil, fmt.Errorf("read span of %d bytes: %w", length, coldobject.ErrLimit)
	}
	buggify.Delay("cold: between a read plan and the read of its object")
	space := coldobject.Space(at.Offset, size)
	buf := r.buffers.Get(space)[:space]
	parts, err := r.blocks.Read(ctx, r.source(id), id, at.Offset, size, buf)
	r.damage.note(id, Damage{Offset: at.Offset, Length: size}, err)
	if err != nil {
		r.buffers.Put(buf)
		return nil, err
	}
	return &Bytes{Parts: parts, buf: buf, pool: &r.buffers}, nil
}

// RecordEnds returns the positions in (from, to] at which records of the named stream end. The
// stream's bytes between from and to must be in one cold object, whose index RecordEnds reads. The
// argument named "at" gives that object, and the offset in it at which those bytes begin.
//
// RecordEnds returns coldobject.ErrNoRange if the object does not hold all of those bytes. Other
// errors are as for ReadSpan.
func (p *Pin) RecordEnds(ctx context.Context, at stream.Cold, name stream.Name, from, to uint64) (iter.Seq[uint64], error) {
	id := coldobject.At(at)
	index, err := p.reader.index(ctx, id)
	if err != nil {
		return nil, err
	}
	e, ok := index.Find(name, at.Offset)
	if !ok || from != e.From+at.Offset-e.Offset || to > e.To {
		return nil, fmt.Errorf("%w: [%d, %d) of %s in %s", coldobject.ErrNoRange, from, to, name, id.Key())
	}
	return e.Ends(from, to), nil
}

// index returns a cold object's index, from the cache if possible. If several reads miss the cache
// at the same time, each loads the index itself. That is rare, and a shared load would fail for all
// of them if one read's context were canceled.
func (r *Reader) index(ctx context.Context, id coldobject.ID) (*coldobject.Index, error) {
	if index, ok := r.indexes.Get(id); ok {
		return index, nil
	}
	object, err := r.store.Stat(ctx, id.Key())
	if err != nil {
		return nil, err
	}
	index, err := objcheck.ReadIndex(ctx, r.source(id), object.Size)
	r.damage.note(id, Damage{Index: true}, err)
	if err != nil {
		return nil, err
	}
	r.indexes.Add(id, index)
	return index, nil
}

// forget removes a deleted object from the Reader's caches.
func (r *Reader) forget(id coldobject.ID) {
	r.indexes.Remove(id)
	r.blocks.Forget(id)
}

func (r *Reader) source(id coldobject.ID) objstore.Source {
	return objstore.Source{Store: r.store, Key: id.Key()}
}

// Bytes holds the result of ReadSpan, in a pooled buffer.
type Bytes struct {
	Parts [][]byte // in order; valid until Release

	buf  []byte
	pool *buffer.Pool
}

// Release returns the buffer to the pool. A second call does nothing. If Release is never called,
// the garbage collector frees the buffer.
func (b *Bytes) Release() {
	if b.buf != nil {
		b.pool.Put(b.buf)
		b.buf, b.Parts = nil, nil
	}
}

// pins counts each group's reads in progress. Before the sweeper deletes objects, it calls retire
// to wait for the reads that began earlier, and so may still use those objects.
//
// Later reads must not prolong that wait. So each call of retire starts a new counter, called an
// era, for the reads that begin after it.
type pins struct {
	mu     sync.Mutex
	groups map[uint32][]*era // oldest first; new reads are counted in the last one
}

// era counts the unfinished reads that began in one interval of time. Each call of pins.retire
// begins a new interval, so that its caller can wait for the earlier reads only.
type era struct {
	readers int
	drained chan struct{} // closed when all reads of this and earlier eras have ended
	notify  func()
}

func newPins() *pins { return &pins{groups: make(map[uint32][]*era)} }

// enter registers a read of the group's objects that begins now, by counting it in the group's
// newest era (see pins). It returns that era. Pass it to leave when the read ends.
func (p *pins) enter(group uint32) *era {
	p.mu.Lock()
	defer p.mu.Unlock()
	open := p.open(group)
	open.readers++
	return open
}

// leave unregisters a read that has ended. The argument e is what enter returned for that read.
func (p *pins) leave(group uint32, e *era) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.readers--
	invariants.Check(e.readers >= 0, "a pin is released once")
	p.settle(group)
}

// retire returns a channel that is closed when all of the group's reads that are now in progress
// have ended. The notify callback runs at that moment too. It must not block or call methods of p.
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

// settle removes the group's eras that have no readers left, and notifies the caller of retire that
// waits for each. It starts with the oldest era, and stops at the first that still has readers. The
// newest era always stays, because it counts new reads.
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

// maxDamage limits the number of Damage values that a Reader keeps between calls of TakeDamage.
const maxDamage = 64

// maxSuspected is the same limit for the findings of checks. The next gate check reports the rest.
const maxSuspected = 256

// damageLog counts reads of damaged objects, and remembers where they failed until TakeDamage is
// called.
type damageLog struct {
	mu        sync.Mutex
	reads     int64
	found     []Damage
	suspected []Damage // findings of checks, which must not displace those of reads
}

// suspect records the finding of a check, and reports whether there is room for more.
func (l *damageLog) suspect(d Damage) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.suspected) < maxSuspected && !slices.Contains(l.suspected, d) {
		l.suspected = append(l.suspected, d)
	}
	return len(l.suspected) < maxSuspected
}

// note records a read if its error shows that the object is damaged.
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
	read.Key = id.Key()
	if len(l.found) < maxDamage {
		l.found = append(l.found, read)
	}
}

// Damaged returns the number of reads that have found an object damaged or missing.
func (r *Reader) Damaged() int64 {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	return r.damage.reads
}

// CountMissing adds a read to the count that Damaged returns. Call it when a read found its object
// missing although the read plan was up to date. The Reader cannot count such reads itself: an
// outdated plan also leads to a missing object, which is harmless, and only the caller can tell the
// two apart.
func (r *Reader) CountMissing() {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	r.damage.reads++
}

// TakeDamage returns the places where reads and checks have found damage since the last call.
func (r *Reader) TakeDamage() (places []Damage) {
	r.damage.mu.Lock()
	defer r.damage.mu.Unlock()
	places = append(r.damage.found, r.damage.suspected...)
	r.damage.found, r.damage.suspected = nil, nil
	return places
}
