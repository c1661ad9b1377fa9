package blockcache

import (
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"ursula/core/objstore"
)

// lookup gets an object's header or size, on which the position of a part depends. Readers share
// it, because it takes a goroutine, and a buffer or a connection.
type lookup struct {
	subject
	cancel  context.CancelFunc
	readers map[*reader]bool // waiting readers; guarded by Cache.mu
}

// subject says what a lookup gets.
type subject struct {
	key    string
	header int64 // bytes; 0 for the size
}

// look makes the reader continue with a part once its header or size is known. If there are too
// many lookups, it leaves that to a later call. The caller holds c.mu.
func (r *reader) look(p *objstore.Part) {
	c, of := r.cache, subject{p.Key, p.Header}
	l := c.lookups[of]
	if l == nil {
		if int64(len(c.lookups)) > c.budget/chunkBytes { // more parts would not fit into memory
			return
		}
		ctx, cancel := context.WithCancel(r.ctx)
		l = &lookup{of, cancel, make(map[*reader]bool)}
		c.lookups[of] = l
		c.tasks.Go(func() {
			header, err := c.lookUp(ctx, of)
			c.deliver(l, header, err)
		})
	}
	l.readers[r], r.lookups[l] = true, true
}

// leave makes the reader stop waiting for a lookup, which ends with its last reader. The caller
// holds c.mu.
func (r *reader) leave(l *lookup) {
	delete(r.lookups, l)
	if delete(l.readers, r); len(l.readers) == 0 {
		l.cancel()
		delete(r.cache.lookups, l.subject)
	}
}

// lookUp returns a header, or caches a size.
func (c *Cache) lookUp(ctx context.Context, of subject) ([]byte, error) {
	if of.header == 0 {
		_, err := c.Stat(ctx, of.key)
		return nil, err
	}
	header := make([]byte, of.header)
	n, err := c.Get(context.WithValue(ctx, readerKey{c}, &reader{looking: true}), of.key, header, 0)
	if err == io.EOF {
		err = nil
	}
	return header[:n], err
}

// deliver passes the result of a lookup to the readers that still wait for it.
func (c *Cache) deliver(l *lookup, header []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, sized := c.sizes[l.key]
	readers := slices.Collect(maps.Keys(l.readers))
	for _, r := range readers {
		r.leave(l) // first, so that no fill joins a lookup that has ended
	}
	for _, r := range readers {
		if err != nil || l.header == 0 && !sized {
			r.retryAt = time.Now().Add(failurePause)
			continue
		}
		for i, part := range r.parts {
			if l.header > 0 && part.Key == l.key && part.Locate != nil {
				offset, length := part.Locate(header)
				r.parts[i] = objstore.Part{Key: l.key, Offset: offset, Length: length}
			}
		}
		r.fill()
	}
}
