package blockcache

import (
	"container/list"
	"context"
)

// windowOverhead is about what a window takes beside its bytes.
const windowOverhead = 1 << 10

// window is a run of chunks that one request loads.
type window struct {
	first  chunk
	chunks int64
	length int64              // bytes to load; without sized there may be fewer
	sized  bool               // the size of the object is known
	cancel context.CancelFunc // ends the request

	// loaded is closed when data and err are there. Data that ends before the last chunk
	// does is the end of the object.
	loaded chan struct{}
	data   []byte
	err    error

	// The rest is guarded by Cache.mu.
	size    int64           // bytes of memory
	readers int             // who wait or copy; the window stays for them
	read    int64           // how far the window was read
	place   *place[*window] // nil until it is loaded
	unsaved *list.Element   // in the queue for the disk, or nil
}

func (w *window) start() int64 { return w.first.n * chunkBytes }

// request begins to load up to so many chunks, as far as they are neither here nor under
// way. Without room it returns nil; reading ahead takes none from windows that were not
// read yet. The caller holds c.mu.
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
		first: first, chunks: chunksOf(length), length: length, sized: sized,
		cancel: cancel, loaded: make(chan struct{}), size: space,
	}
	for n := range w.chunks {
		c.windows[first.plus(n)] = w
	}
	c.highest = max(c.highest, first.n+w.chunks)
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

// has says that a chunk is here or under way.
func (c *Cache) has(at chunk) bool { return c.windows[at] != nil || c.disk.find(at) != nil }

// reserve takes room in memory, if need be from others.
func (c *Cache) reserve(size int64, ahead bool) bool {
	for c.used+size > c.budget {
		old, ok := c.order.next(func(w *window) bool { return w.readers == 0 && (w.read > 0 || !ahead) })
		if !ok {
			return false
		}
		c.unlink(old)
	}
	c.used += size
	return true
}

// finish gives what was loaded, or the error, to those who wait. Only data is kept.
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
	w.place = c.order.add(w, w.size)
	c.disk.enqueue(w)
}

// trim gives back what a window has beyond the end of its object.
func (c *Cache) trim(w *window) {
	size := int64(cap(w.data)) + windowOverhead
	c.used += size - w.size
	w.size = size
	length := int64(len(w.data))
	if length == w.length {
		return
	}
	remember(c.sizes, maxSizes, w.first.key, w.start()+length)
	chunks := chunksOf(length)
	c.ended(w.first, w.chunks, chunks)
	for ; w.chunks > chunks; w.chunks-- {
		delete(c.windows, w.first.plus(w.chunks-1))
	}
}

// leave ends the use of a window in which n bytes were read from an offset on. A request
// that nobody waits for any more ends.
func (c *Cache) leave(w *window, offset int64, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w.readers--
	linked := c.linked(w)
	if w.place == nil && w.readers == 0 {
		w.cancel()
		if linked {
			c.unlink(w)
		}
	}
	if w.place == nil || !linked {
		return
	}
	if n > 0 && offset < w.read {
		c.order.use(w.place)
		c.disk.use(c.disk.find(w.first.plus(offset / chunkBytes)))
	}
	w.read = max(w.read, offset+int64(n))
}

func (c *Cache) linked(w *window) bool { return c.windows[w.first] == w }

// unlink makes a window unknown. The memory of one that is still loading counts until its
// request has ended.
func (c *Cache) unlink(w *window) {
	for n := range w.chunks {
		delete(c.windows, w.first.plus(n))
	}
	if w.place != nil {
		c.order.remove(w.place)
		c.used -= w.size
		if w.readers == 0 {
			c.buffers.put(w.data)
		}
	}
	c.disk.dequeue(w)
}
