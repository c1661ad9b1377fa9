package blockcache

import (
	"container/list"
	"context"
	"path"
	"sync"
	"time"
	"unsafe"
)

// windowOverhead is the approximate memory of a window, excluding its data.
const windowOverhead = 1 << 10

// window is a run of chunks that one request loads.
type window struct {
	first  chunk
	chunks int64
	length int64              // bytes to request; the object may end earlier unless sized is set
	sized  bool               // the size of the object is known
	cancel context.CancelFunc // ends the request
	joined chan struct{}      // signals a new reader to the request

	// loaded is closed once data and err are set. If data ends within a chunk, the object ends
	// there.
	loaded chan struct{}
	data   []byte
	err    error

	// The rest is guarded by Cache.mu.
	size    int64               // bytes of memory
	readers int                 // pin count: goroutines that wait for data or copy from it
	read    int64               // highest offset read so far
	lru     *slruEntry[*window] // nil until it is loaded
	unsaved *list.Element       // element in the disk's write queue, or nil

	holders   int       // readers that are going to read it
	announced bool      // the window was loaded for a holder, and has no trigger
	keptUntil time.Time // read-ahead does not evict the unread window before this time
}

func (w *window) start() int64 { return w.first.n * chunkBytes }

// request starts loading up to the given number of chunks, stopping at the first that is cached or
// loading. It returns nil if memory is full. The caller holds c.mu.
func (c *Cache) request(ctx context.Context, first chunk, chunks int64, ahead bool) *window {
	length := c.missing(first, min(chunks, c.window)) * chunkBytes
	size, sized := c.sizes[first.key]
	if sized {
		length = min(length, size-first.n*chunkBytes)
	}
	space := c.buffers.space(length) + windowOverhead
	if length <= 0 || c.closed || !c.reserve(space, ahead) {
		return nil
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	w := &window{
		first:  first,
		chunks: chunksOf(length),
		length: length,
		sized:  sized,
		cancel: cancel,
		joined: make(chan struct{}, 1),
		loaded: make(chan struct{}),
		size:   space,
	}
	for n := range w.chunks {
		c.windows[first.plus(n)] = w
	}
	c.maxChunks = max(c.maxChunks, first.n+w.chunks)
	c.tasks.Go(func() {
		defer cancel()
		data, err := c.fetch(ctx, w)
		c.finish(w, data, err)
		c.save()
	})
	return w
}

// missing counts the chunks from first on that have to be loaded, up to a limit.
func (c *Cache) missing(first chunk, limit int64) (n int64) {
	for n < limit && !c.has(first.plus(n)) {
		n++
	}
	return n
}

// has reports whether a chunk is cached or loading.
func (c *Cache) has(at chunk) bool { return c.windows[at] != nil || c.disk.find(at) != nil }

// reserve reserves memory, evicting windows if necessary, and reports whether it succeeded.
func (c *Cache) reserve(size int64, ahead bool) bool {
	for c.used+size > c.budget {
		now := time.Now()
		old, ok := c.lru.victim(func(w *window) bool {
			return w.readers == 0 && w.holders == 0 && (w.read > 0 || !ahead || now.After(w.keptUntil))
		})
		if !ok {
			return false
		}
		c.unlink(old)
	}
	c.used += size
	return true
}

// finish delivers the result of a request to the waiting readers. Errors are not cached.
func (c *Cache) finish(w *window, data []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(w.loaded)
	w.data, w.err = data, err
	if !c.linked(w) { // nobody waits, or the object was replaced
		c.used -= w.size
		return
	}
	if err != nil {
		c.unlink(w)
		c.used -= w.size
		return
	}
	c.trim(w)
	w.lru = c.lru.add(w, w.size)
	c.disk.enqueue(w)
}

// trim shrinks a window that extends beyond the end of its object.
func (c *Cache) trim(w *window) {
	size := int64(cap(w.data)) + windowOverhead
	c.used += size - w.size
	if w.holders > 0 {
		c.held += size - w.size
	}
	w.size = size
	length := int64(len(w.data))
	if length == w.length {
		return
	}
	putBounded(c.sizes, maxSizes, w.first.key, w.start()+length)
	chunks := chunksOf(length)
	if !w.announced {
		c.adjustTrigger(w.first, w.chunks, chunks)
	}
	for ; w.chunks > chunks; w.chunks-- {
		delete(c.windows, w.first.plus(w.chunks-1))
	}
}

// unpin releases a window after a read of n bytes at offset. It cancels a request for which no
// reader is waiting any more.
func (c *Cache) unpin(w *window, offset int64, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w.readers--
	c.cancelUnwanted(w)
	if w.lru == nil || !c.linked(w) {
		return
	}
	if n > 0 && offset < w.read {
		c.lru.promote(w.lru)
		c.disk.promote(c.disk.find(w.first.plus(offset / chunkBytes)))
	}
	w.read = max(w.read, offset+int64(n))
}

// cancelUnwanted cancels the request for a window that nobody waits for or holds.
func (c *Cache) cancelUnwanted(w *window) {
	if w.lru == nil && w.readers == 0 && w.holders == 0 {
		w.cancel()
		if c.linked(w) {
			c.unlink(w)
		}
	}
}

func (c *Cache) linked(w *window) bool { return c.windows[w.first] == w }

// unlink removes a window from the cache. If it is still loading, its memory stays reserved until
// the request finishes.
func (c *Cache) unlink(w *window) {
	for n := range w.chunks {
		delete(c.windows, w.first.plus(n))
	}
	if w.lru != nil {
		c.lru.remove(w.lru)
		c.used -= w.size
		if w.readers == 0 {
			c.buffers.put(w.data)
			w.data = nil // a reader may still hold w
		}
	}
	c.disk.dequeue(w)
}

// growth is the factor by which a sequential reader's windows grow.
const growth = 4

// keepGuessed is how long a window that a trigger has loaded waits for its reader, who may have
// left.
const keepGuessed = 5 * time.Second

// maxTriggers limits the number of sequential readers that are tracked.
const maxTriggers = 1 << 10

// trigger serves sequential readers that cannot announce their ranges: other servers, and clients
// with a request for each page. It starts the read-ahead of the next window when a read reaches its
// chunk, as only such a reader would. At first that chunk is the middle of a window. At the maximum
// window size it is the first chunk, which the reader touches while it waits for that window. Two
// requests are then always in flight, and the store works while its last response is consumed.
type trigger struct {
	next   int64 // first chunk of the next window
	chunks int64
}

func middle(first chunk, chunks int64) chunk { return first.plus((chunks + 1) / 2) }

// setTrigger makes a read of the chunk at load the window that follows the given one. The caller
// holds c.mu.
func (c *Cache) setTrigger(at, first chunk, chunks int64) {
	putBounded(c.triggers, maxTriggers, at, trigger{next: first.n + chunks, chunks: min(chunks*growth, c.window)})
}

// begin loads a new reader's first window. If a reader has just finished another object in the same
// directory, begin assumes that it is the same reader, and keeps its window size. The caller holds
// c.mu.
func (c *Cache) begin(ctx context.Context, first chunk, chunks int64) *window {
	if dir := path.Dir(first.key); first.n == 0 && c.carried[dir] > 0 {
		chunks = max(chunks, c.carried[dir])
		delete(c.carried, dir)
	}
	w := c.request(ctx, first, chunks, false)
	if w != nil {
		c.setTrigger(middle(first, w.chunks), first, w.chunks)
	}
	return w
}

// keepFollowing renews the protection of the windows that a trigger has loaded after a chunk, whose
// reader is evidently still there. The caller holds c.mu.
func (c *Cache) keepFollowing(at chunk) {
	w := c.windows[at]
	for range 2 { // triggers are no further ahead
		if w == nil {
			return
		}
		if w = c.windows[w.first.plus(w.chunks)]; w != nil && w.read == 0 && !w.announced {
			w.keptUntil = time.Now().Add(keepGuessed)
		}
	}
}

// fireTriggers starts the read-ahead for a chunk, if any. The caller holds c.mu.
func (c *Cache) fireTriggers(ctx context.Context, at chunk) {
	for m, ok := c.triggers[at]; ok; m, ok = c.triggers[at] {
		delete(c.triggers, at)
		c.readAhead(ctx, chunk{at.key, m.next}, m.chunks)
	}
}

// readAhead loads a sequential reader's next window.
func (c *Cache) readAhead(ctx context.Context, first chunk, windowChunks int64) {
	chunks := windowChunks
	if size, ok := c.sizes[first.key]; ok {
		chunks = min(chunks, chunksOf(size)-first.n)
	}
	if chunks <= 0 {
		c.carryOver(first.key, windowChunks)
		return
	}
	at := middle(first, chunks)
	if windowChunks == c.window {
		at = first
	}
	c.setTrigger(at, first, chunks)
	for n := range chunks {
		if !c.has(first.plus(n)) {
			if w := c.request(ctx, first.plus(n), chunks-n, true); w != nil {
				w.keptUntil = time.Now().Add(keepGuessed)
			}
			return
		}
	}
}

// carryOver saves a reader's window size for the next object in the same directory.
func (c *Cache) carryOver(key string, windowChunks int64) {
	putBounded(c.carried, maxTriggers, path.Dir(key), windowChunks)
}

// adjustTrigger moves the trigger of a window that turned out shorter than planned, because the
// object ends there. If the trigger has already fired, the reader is about to start the next
// object. The caller holds c.mu.
func (c *Cache) adjustTrigger(first chunk, planned, chunks int64) {
	for _, at := range []chunk{first, middle(first, planned), first.plus(planned)} {
		if m, ok := c.triggers[at]; ok && m.next == first.n+planned {
			delete(c.triggers, at)
			c.setTrigger(middle(first, chunks), first, chunks)
			return
		}
	}
	c.carryOver(first.key, planned)
}

// padding is extra capacity after the data, so that whole pages can be written: a partial write may
// make the kernel read the page.
const padding = pageBytes

// buffers pools the buffers of the largest windows, because zeroing new memory takes longer than
// filling it.
type buffers struct {
	largest int64
	pool    sync.Pool // holds *byte: the start of a slice of the largest size
}

// space returns the capacity of the buffer for the given length.
func (b *buffers) space(length int64) int64 {
	if length > b.largest/2 {
		return b.largest
	}
	return length + padding
}

func (b *buffers) get(length int64) []byte {
	if b.space(length) == b.largest {
		if start, ok := b.pool.Get().(*byte); ok {
			return unsafe.Slice(start, b.largest)[:length]
		}
	}
	return make([]byte, length, b.space(length))
}

func (b *buffers) put(data []byte) {
	if int64(cap(data)) == b.largest {
		b.pool.Put(unsafe.SliceData(data))
	}
}

// fit returns data in no more than twice the memory that it needs.
func (b *buffers) fit(data []byte) []byte {
	if cap(data) <= 2*(len(data)+padding) {
		return data
	}
	defer b.put(data)
	return append(make([]byte, 0, len(data)+padding), data...)
}
