package blockcache

import (
	"context"
	"path"
)

// growth is how much larger each window is than the one before, for a reader that reads
// in sequence.
const growth = 4

// maxMarks bounds the readers whose sequence is known.
const maxMarks = 1 << 10

// mark lies on a chunk where only a reader in sequence arrives: it is time to load the next
// window. At first that is the middle of a window. At full pace it is the beginning, which the
// reader touches while it waits for that window: then two requests are always under way, and
// the store works while its last answer is read.
type mark struct {
	next   int64 // chunk
	chunks int64
}

func middle(first chunk, chunks int64) chunk { return first.plus((chunks + 1) / 2) }

// expect leaves a mark for a reader who continues behind a window. The caller holds c.mu.
func (c *Cache) expect(at, first chunk, chunks int64) {
	remember(c.marks, maxMarks, at, mark{next: first.n + chunks, chunks: min(chunks*growth, c.window)})
}

// begin loads what a new reader of an object needs. If one has just come to the end of
// another object, this is taken for the same reader, and continues at that pace. The caller
// holds c.mu.
func (c *Cache) begin(ctx context.Context, first chunk, chunks int64) *window {
	if dir := path.Dir(first.key); first.n == 0 && c.paces[dir] > 0 {
		chunks = max(chunks, c.paces[dir])
		delete(c.paces, dir)
	}
	w := c.request(ctx, first, chunks, false)
	if w != nil {
		c.expect(middle(first, w.chunks), first, w.chunks)
	}
	return w
}

// follow reads ahead if a reader has arrived at a mark. The caller holds c.mu.
func (c *Cache) follow(ctx context.Context, at chunk) {
	for m, ok := c.marks[at]; ok; m, ok = c.marks[at] {
		delete(c.marks, at)
		c.advance(ctx, chunk{at.key, m.next}, m.chunks)
	}
}

// Ahead implements objstore.Copies. It loads what fits into one request, if there is memory. A
// reader who goes on behind that continues at the same pace.
func (c *Cache) Ahead(ctx context.Context, key string, offset, length int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := chunk{key, offset / chunkBytes}
	for left := chunksOf(offset+length) - first.n; left > 0; left-- {
		if !c.has(first) {
			if w := c.request(ctx, first, left, true); w != nil {
				next := first.plus(w.chunks)
				remember(c.marks, maxMarks, next, mark{next: next.n, chunks: w.chunks})
			}
			return
		}
		first = first.plus(1)
	}
}

// advance loads the next window of a reader in sequence.
func (c *Cache) advance(ctx context.Context, first chunk, pace int64) {
	chunks := pace
	if size, ok := c.sizes[first.key]; ok {
		chunks = min(chunks, chunksOf(size)-first.n)
	}
	if chunks <= 0 {
		c.handOver(first.key, pace)
		return
	}
	at := middle(first, chunks)
	if pace == c.window {
		at = first
	}
	c.expect(at, first, chunks)
	for n := range chunks {
		if !c.has(first.plus(n)) {
			c.request(ctx, first.plus(n), chunks-n, true)
			return
		}
	}
}

// handOver keeps the pace of a reader for the next object of the same directory.
func (c *Cache) handOver(key string, pace int64) { remember(c.paces, maxMarks, path.Dir(key), pace) }

// ended corrects what was expected of a window that is shorter, because the object ends there.
// A reader that has passed the mark already is on its way to the next object. The caller
// holds c.mu.
func (c *Cache) ended(first chunk, planned, chunks int64) {
	for _, at := range []chunk{first, middle(first, planned), first.plus(planned)} {
		if m, ok := c.marks[at]; ok && m.next == first.n+planned {
			delete(c.marks, at)
			c.expect(middle(first, chunks), first, chunks)
			return
		}
	}
	c.handOver(first.key, planned)
}
