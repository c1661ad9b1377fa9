package cold

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/compaction"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// maxGap decides whether a compaction reads two ranges of an object with one request. It does so
// only if at most this many bytes are between them. Those bytes are read and discarded.
const maxGap = 256 << 10

// maxCopied bounds the bytes and record ends of a compacted object. A plan counts only the bytes,
// and the ends of tiny records take as much again. The limit keeps the index below
// coldobject.MaxIndex, and the object below the 80 MiB that mirrors accept.
const maxCopied = 72 << 20

// piece is a flushed range of a stream that a compaction reads from an old object. Adjacent pieces
// of a stream become one range in the new object. (This type is unrelated to the pieces in which a
// read response is sent.)
type piece struct {
	copied   int // index of the new object's range that the piece belongs to
	nth      int // position among that range's pieces
	from, to uint64
	object   uint64
	offset   uint64
	dst      []byte
}

func (p *piece) end() uint64 { return p.offset + p.to - p.from }

// source reads the cold objects of one group directly from the store, without the caches of the
// node's Reader.
type source struct {
	store objstore.Store
	group uint32
}

func (s source) id(object uint64) coldobject.ID { return coldobject.Of(s.group, object) }

func (s source) of(object uint64) objstore.Source {
	return objstore.Source{Store: s.store, Key: s.id(object).Key()}
}

// index reads the index of an object. size is 0 if it is not known.
func (s source) index(ctx context.Context, object uint64, size int64) (*coldobject.Index, error) {
	if size == 0 {
		found, err := s.store.Stat(ctx, s.id(object).Key())
		if err != nil {
			return nil, err
		}
		return objcheck.ReadIndex(ctx, s.of(object), found.Size)
	}
	return coldobject.ReadIndex(ctx, s.of(object), s.id(object), size)
}

// unreadable is the error for an object that a compaction could not read.
type unreadable struct {
	object uint64
	err    error
}

func (e *unreadable) Error() string { return e.err.Error() }
func (e *unreadable) Unwrap() error { return e.err }

// parallelObjects is how many objects a compaction reads at a time. It mostly waits for small
// responses, one for each run of pieces.
const parallelObjects = 8

// copier reads the ranges that a compaction moves. It holds all their bytes in memory, plus buffers
// for requests to the object store, which together are no larger than the largest request.
type copier struct {
	source
	sizes  map[uint64]int64 // stored size of each source object
	blocks *coldobject.Reader

	// A goroutine holds turn except while it waits for the store or for memory. So the copy uses
	// one processor, as its pace assumes.
	turn     iolock.Mutex
	buffered int        // bytes of the buffers in use
	freed    *sync.Cond // signals that buffers were freed; its lock is turn
}

// waitingStore unlocks a mutex during each read.
type waitingStore struct {
	objstore.Store
	turn sync.Locker
}

// Get implements objstore.Store.
func (s waitingStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	s.turn.Unlock()
	defer s.turn.Lock()
	return s.Store.Get(ctx, key, dst, offset)
}

// read reads the stream bytes that a compaction plan copies, and returns them as the ranges of the
// new object. It leaves out the end of the plan if the bytes and their record ends exceed limit. It
// is called once.
func (c *copier) read(ctx context.Context, plan []compaction.Copy, limit int) ([]coldobject.Range, error) {
	c.blocks, c.freed, c.store = coldobject.NewReader(), sync.NewCond(&c.turn), waitingStore{c.store, &c.turn}
	ranges, pieces := layOut(pacer.From(ctx), plan)
	slices.SortFunc(pieces, func(a, b piece) int {
		return cmp.Or(cmp.Compare(a.object, b.object), cmp.Compare(a.offset, b.offset))
	})
	var failure *unreadable // error of the first object that failed, in plan order
	var workers sync.WaitGroup
	for range parallelObjects {
		workers.Go(func() {
			c.turn.Lock()
			defer c.turn.Unlock()
			for len(pieces) > 0 && failure == nil {
				object, n := pieces[0].object, 1
				for n < len(pieces) && pieces[n].object == object {
					n++
				}
				own := pieces[:n]
				pieces = pieces[n:]
				if err := c.readObject(ctx, object, ranges, own); err != nil && (failure == nil || object < failure.object) {
					failure = &unreadable{object, err}
				}
			}
		})
	}
	workers.Wait()
	if failure != nil {
		return nil, failure
	}
	return coldobject.Fitting(ranges, limit), nil
}

// layOut prepares the reads for a compaction plan, and returns two lists:
//   - The ranges of the new object. Each has a buffer for its bytes, which is not filled yet.
//   - The pieces to read from the old objects (see piece). Each points to the part of a buffer that
//     it will fill.
func layOut(job *pacer.Job, plan []compaction.Copy) (ranges []coldobject.Range, pieces []piece) {
	for i, c := range plan {
		job.Yield()
		data, at := make([]byte, c.To()-c.From), c.From
		for nth, p := range c.Extents {
			pieces = append(pieces, piece{i, nth, at, p.To, p.Object, p.Offset, data[at-c.From : p.To-c.From]})
			at = p.To
		}
		ranges = append(ranges, coldobject.Range{
			Name: c.Name, ID: c.ID, From: c.From, To: at, Parts: [][]byte{data}, Copied: make([]coldobject.Entry, len(c.Extents)),
		})
	}
	return ranges, pieces
}

// readObject reads the given pieces, which must all be in the given object and be sorted by offset.
func (c *copier) readObject(ctx context.Context, object uint64, ranges []coldobject.Range, pieces []piece) error {
	index, err := c.index(ctx, object, c.sizes[object])
	if err != nil {
		return err
	}
	for _, p := range pieces {
		r := &ranges[p.copied]
		e, ok := index.Find(r.Name, p.offset)
		// e may start before p, if the stream was trimmed after the object was written. A repair
		// may have replaced either end.
		if !ok || e.From > p.from || e.To < p.to || e.Offset+p.from-e.From != p.offset {
			return fmt.Errorf("%w: [%d, %d) of %s in %s",
				coldobject.ErrNoRange, p.from, p.to, r.Name, c.id(object).Key())
		}
		r.Copied[p.nth] = e.After(p.from).Before(p.to)
	}
	for n := 0; len(pieces) > 0; pieces = pieces[n:] {
		n = piecesInRequest(pieces)
		if err := c.readAround(ctx, object, pieces[:n]); err != nil {
			return err
		}
	}
	return nil
}

// piecesInRequest returns how many pieces, counted from the start of the slice, can be read with
// one request. It is at least 1. The pieces must be in the same object, and sorted by offset.
func piecesInRequest(pieces []piece) int {
	n := 1
	for n < len(pieces) && pieces[n].offset <= pieces[n-1].end()+maxGap && pieces[n].end() <= pieces[0].offset+coldobject.MaxRead {
		n++
	}
	return n
}

// readAround is like readPieces, but tolerates damage in blocks that no piece needs. Such blocks
// are read too if they are between the pieces of one request. So if a request finds damage,
// readAround splits the list of pieces in two and reads each half separately, recursively. It
// reports damage only if a single piece cannot be read.
func (c *copier) readAround(ctx context.Context, object uint64, pieces []piece) error {
	err := c.readPieces(ctx, object, pieces)
	if len(pieces) == 1 || !manifest.IsLost(err) {
		return err
	}
	half := len(pieces) / 2
	if err := c.readAround(ctx, object, pieces[:half]); err != nil {
		return err
	}
	return c.readAround(ctx, object, pieces[half:])
}

// readPieces reads the given pieces with one request. A single piece that exceeds
// coldobject.MaxRead takes several.
func (c *copier) readPieces(ctx context.Context, object uint64, pieces []piece) error {
	for at, end := pieces[0].offset, pieces[len(pieces)-1].end(); at < end; {
		length := min(end-at, coldobject.MaxRead)
		err := c.withBuffer(coldobject.Space(at, length), func(buf []byte) error {
			parts, err := c.blocks.Read(ctx, c.of(object), c.id(object), at, length, buf)
			for _, part := range parts {
				pacer.From(ctx).Yield()
				pieces = scatter(part, at, pieces)
				at += uint64(len(part))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withBuffer calls use with a buffer, once the other requests leave room for it.
func (c *copier) withBuffer(size int, use func([]byte) error) error {
	for c.buffered > 0 && c.buffered+size > coldobject.MaxRead {
		c.freed.Wait()
	}
	c.buffered += size
	defer c.freed.Broadcast()
	defer func() { c.buffered -= size }()
	return use(make([]byte, size))
}

// scatter copies part, which holds an object's bytes from the logical offset at, into the buffer of
// each piece that overlaps those bytes. It returns the pieces that are still incomplete.
func scatter(part []byte, at uint64, pieces []piece) []piece {
	end := at + uint64(len(part))
	for len(pieces) > 0 {
		p := &pieces[0]
		if first := max(at, p.offset); first < min(end, p.end()) {
			copy(p.dst[first-p.offset:], part[first-at:])
		}
		if p.end() > end {
			break
		}
		pieces = pieces[1:]
	}
	return pieces
}
