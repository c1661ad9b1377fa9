package blockcache

import (
	"context"
	"io"

	"ursula/core/objstore"
)

// Get implements objstore.Store.
func (c *Cache) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	if len(dst) == 0 || offset < 0 || objstore.CheckKey(key) != nil || objstore.IsReadOnce(ctx) {
		return c.store.Get(ctx, key, dst, offset)
	}
	for n := 0; ; {
		got, err := c.part(ctx, key, dst[n:], offset+int64(n))
		if n += got; err != nil || n == len(dst) {
			return n, err
		}
	}
}

// part reads the beginning of a range, as far as it lies in one place. Nothing without an
// error means that the place was lost: another look finds another one.
func (c *Cache) part(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	w, s, err := c.find(ctx, key, offset, len(dst))
	switch {
	case err != nil:
		return 0, err
	case w != nil:
		return c.await(ctx, w, dst, offset-w.start())
	case s != nil:
		return c.load(s, dst, offset%chunkBytes), nil
	}
	c.count.alone.Add(1)
	return c.store.Get(ctx, key, dst, offset)
}

// find returns where the bytes at an offset are, or will be. The caller leaves the window.
// Neither means that memory has no room for a window.
func (c *Cache) find(ctx context.Context, key string, offset int64, length int) (*window, *slot, error) {
	at := chunk{key, offset / chunkBytes}
	c.mu.Lock()
	defer c.mu.Unlock()
	if size, ok := c.sizes[key]; ok && offset >= size {
		return nil, nil, io.EOF
	}
	c.follow(ctx, at)
	w := c.windows[at]
	if w == nil {
		if s := c.disk.find(at); s != nil {
			return nil, s, s.ends(offset % chunkBytes)
		}
		w = c.begin(ctx, at, (offset+int64(length)-1)/chunkBytes+1-at.n)
	}
	if w != nil {
		w.readers++
	}
	return w, nil, nil
}

// await reads from a window once it is loaded.
func (c *Cache) await(ctx context.Context, w *window, dst []byte, at int64) (n int, err error) {
	count := &c.count.memory
	defer func() {
		c.leave(w, at, n)
		count.add(n)
	}()
	select {
	case <-w.loaded:
	default:
		count = &c.count.waits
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
