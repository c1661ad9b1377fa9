package blockcache

import (
	"context"
	"fmt"
	"io"

	"ursula/core/objstore"
)

// Get implements objstore.Store.
func (c *Cache) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	if len(dst) == 0 || offset < 0 || objstore.CheckKey(key) != nil || objstore.IsReadOnce(ctx) {
		if objstore.IsReread(ctx) {
			objstore.Suspect(ctx, func() { c.Forget(key) })
		}
		if objstore.IsCachedOnly(ctx) {
			return 0, objstore.ErrNotCached
		}
		return c.store.Get(ctx, key, dst, offset)
	}
	for n := 0; ; {
		got, err := c.readPart(ctx, key, dst[n:], offset+int64(n))
		n += got
		if err != nil || n == len(dst) {
			return n, err
		}
	}
}

// readPart reads the part of a range that its first window or slot holds. It returns 0 and no error
// if the slot was lost; the caller then retries.
func (c *Cache) readPart(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	w, s, err := c.find(ctx, key, offset, len(dst))
	switch {
	case err != nil:
		return 0, err
	case w != nil:
		return c.await(ctx, w, dst, offset-w.start())
	case s != nil:
		return c.readSlot(s, dst, offset%chunkBytes), nil
	}
	c.count.Bypassed.Add(1)
	return c.store.Get(ctx, key, dst, offset)
}

// find returns the window, possibly still loading, or the slot that holds an offset. The caller
// must unpin the window. Both are nil if memory is full.
func (c *Cache) find(ctx context.Context, key string, offset int64, length int) (*window, *slot, error) {
	at := chunk{key, offset / chunkBytes}
	r, _ := ctx.Value(readerKey{c}).(*reader)
	c.mu.Lock()
	defer c.mu.Unlock()
	if size, ok := c.sizes[key]; ok && offset >= size {
		return nil, nil, io.EOF
	}
	if !c.isLoaded(at) && objstore.IsCachedOnly(ctx) {
		return nil, nil, objstore.ErrNotCached
	}
	if r != nil {
		r.consume(at)
	}
	guess := r == nil || r.paged // what will be read next
	if guess {
		c.keepFollowing(at)
		c.fireTriggers(ctx, at)
	}
	w := c.windows[at]
	if w == nil {
		if s := c.disk.find(at); s != nil {
			return nil, s, s.checkEOF(offset % chunkBytes)
		}
		if chunks := chunksOf(offset+int64(length)) - at.n; guess {
			w = c.begin(ctx, at, chunks)
		} else if w = c.request(ctx, at, chunks, false); w != nil {
			w.announced = true
		}
	}
	if w != nil {
		w.readers++
		select {
		case w.joined <- struct{}{}:
		default:
		}
	}
	return w, nil, nil
}

// isLoaded reports whether a chunk can be read without waiting for the store. The caller holds
// c.mu.
func (c *Cache) isLoaded(at chunk) bool {
	if w := c.windows[at]; w != nil {
		return w.lru != nil
	}
	return c.disk.find(at) != nil
}

// await reads from a window once it is loaded.
func (c *Cache) await(ctx context.Context, w *window, dst []byte, at int64) (n int, err error) {
	count := &c.count.Memory
	defer func() {
		read := n
		if r, _ := ctx.Value(readerKey{c}).(*reader); r != nil && r.looking {
			read = 0 // or the reader that follows would count as a second one
		}
		c.unpin(w, at, read)
		count.add(n)
	}()
	select {
	case <-w.loaded:
	default:
		count = &c.count.Waits
		select {
		case <-w.loaded:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	if w.err != nil {
		return 0, w.err
	}
	if at >= int64(len(w.data)) {
		return 0, io.EOF
	}
	return copy(dst, w.data[at:]), nil
}

// fetch loads the bytes of a window: all of them, or those up to the end of an object whose
// size was not known.
func (c *Cache) fetch(ctx context.Context, w *window) ([]byte, error) {
	h := hedged[[]byte]{
		cache: c, length: w.length, space: c.buffers.space(w.length), joined: w.joined,
		request: func(ctx context.Context) ([]byte, error) {
			c.count.Requests.Add(1)
			return c.getWindow(ctx, w)
		},
		awaited: func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return w.readers > 0
		},
	}
	data, err := h.do(ctx)
	c.count.LoadedBytes.Add(int64(len(data)))
	return data, err
}

func (c *Cache) getWindow(ctx context.Context, w *window) ([]byte, error) {
	data := c.buffers.get(w.length)
	n, err := c.store.Get(ctx, w.first.key, data, w.start())
	// The disk gets whole pages, and a reused buffer may hold an object that was deleted since.
	clear(data[n : n+padding])
	switch {
	case n == len(data):
		return data, nil
	case err == io.EOF && !w.sized && n > 0:
		return c.buffers.fit(data[:n]), nil
	case err == nil, err == io.EOF && w.sized:
		// A truncated response must not be mistaken for the end of the object.
		err = fmt.Errorf("get %s: %w: %d bytes instead of %d at %d", w.first.key, objstore.ErrUnavailable, n, w.length, w.start())
	}
	c.buffers.put(data)
	return nil, err
}
