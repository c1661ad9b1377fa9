package blockcache

import (
	"context"
	"io"
)

// Peek implements objstore.Copies. It does nothing if the first chunk would take memory from windows that were not read yet.
func (c *Cache) Peek(ctx context.Context, key string, length int, use func(head []byte)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := chunk{key: key}
	if c.closed || !c.has(first) && c.request(ctx, first, 1, true) == nil {
		return
	}
	c.tasks.Go(func() {
		head := make([]byte, length)
		if n, err := c.Get(context.WithoutCancel(ctx), key, head, 0); err == nil || err == io.EOF {
			use(head[:n])
		}
	})
}
