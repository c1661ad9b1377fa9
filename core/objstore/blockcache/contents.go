package blockcache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"

	"ursula/core/objstore"
)

// Contents returns what the cache has as a read-only store, in case the objects are lost. Its reads
// load nothing, evict nothing, and do not count as use.
//
// Chunks that the cache lacks read as zeros, so the caller must verify checksums. If an object's
// size is unknown, a zero follows its last cached chunk, so that no data passes for its end.
func (c *Cache) Contents() objstore.Store { return contents{c} }

type contents struct{ cache *Cache }

// cached returns a chunk's bytes in memory, or else its slot, and its length. The caller holds
// c.mu.
func (c *Cache) cached(at chunk) (data []byte, s *slot, length int64) {
	if w := c.windows[at]; w != nil && w.lru != nil {
		if from := (at.n - w.first.n) * chunkBytes; from < int64(len(w.data)) {
			data = w.data[from:min(from+chunkBytes, int64(len(w.data)))]
			return data, nil, int64(len(data))
		}
	}
	if s = c.disk.find(at); s != nil {
		length = s.length
	}
	return nil, s, length
}

// Stat implements objstore.Store.
func (v contents) Stat(_ context.Context, key string) (objstore.Object, error) {
	c := v.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := c.maxChunks - 1; n >= 0; n-- {
		if _, _, length := c.cached(chunk{key, n}); length > 0 {
			size, known := c.sizes[key]
			if !known {
				if size = n*chunkBytes + length; length == chunkBytes {
					size++
				}
			}
			return objstore.Object{Key: key, Size: size}, nil
		}
	}
	return objstore.Object{}, fmt.Errorf("%w: %s is not cached", objstore.ErrNotFound, key)
}

// Get implements objstore.Store.
func (v contents) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	object, err := v.Stat(ctx, key)
	if err != nil {
		return 0, err
	} else if offset < 0 {
		return 0, fmt.Errorf("get %s: negative offset", key)
	}
	total := int(min(int64(len(dst)), max(object.Size-offset, 0)))
	for n := 0; n < total; {
		at := offset + int64(n)
		part := dst[n:min(total, n+int(chunkBytes-at%chunkBytes))]
		copied, err := v.cache.peek(ctx, chunk{key, at / chunkBytes}, part, at%chunkBytes)
		if err != nil {
			return n, err
		}
		clear(part[copied:])
		n += len(part)
	}
	if total < len(dst) {
		return total, io.EOF
	}
	return total, nil
}

// peek copies what the cache has of a chunk from an offset on.
func (c *Cache) peek(ctx context.Context, at chunk, dst []byte, offset int64) (int, error) {
	c.mu.Lock()
	data, s, length := c.cached(at)
	n := copy(dst, data[min(offset, int64(len(data))):])
	c.mu.Unlock()
	if s == nil || offset >= length {
		return n, nil
	}
	dst = dst[:min(int64(len(dst)), length-offset)]
	n, _ = c.disk.reads.ReadAt(ctx, dst, s.number*slotBytes+offset, c.disk.file.ReadAt)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n < len(dst) || c.disk.slots[at] != s { // the slot may have been reused during the read
		n = 0
	}
	return n, ctx.Err()
}

// List implements objstore.Store.
func (v contents) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for _, key := range v.cache.keys() {
			if !strings.HasPrefix(key, prefix) {
				continue
			}
			if object, err := v.Stat(ctx, key); err == nil && !yield(object, nil) {
				return
			}
		}
	}
}

// keys returns the keys of the objects with chunks, in order.
func (c *Cache) keys() []string {
	keys := make(map[string]bool)
	c.mu.Lock()
	for at := range c.windows {
		keys[at.key] = true
	}
	if c.disk != nil {
		for at := range c.disk.slots {
			keys[at.key] = true
		}
	}
	c.mu.Unlock()
	return slices.Sorted(maps.Keys(keys))
}

// Put implements objstore.Store.
func (contents) Put(context.Context, string, ...[]byte) error { return errors.ErrUnsupported }

// Delete implements objstore.Store.
func (contents) Delete(context.Context, string) error { return errors.ErrUnsupported }
