package blockcache

import (
	"context"
	"fmt"
	"io"
	"time"

	"ursula/core/objstore"
)

// answer is what the bucket said to one request.
type answer struct {
	data []byte
	err  error
}

// fetch loads the bytes of a window: all of them, or those up to the end of an object whose
// size was not known.
func (c *Cache) fetch(ctx context.Context, w *window) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // of the slower request, if there were two
	answers, began := make(chan answer, 2), time.Now()
	ask := func() {
		c.count.requests.Add(1)
		c.tasks.Go(func() { answers <- c.ask(ctx, w) })
	}
	slow := time.NewTimer(c.hedges.delay(w.length))
	defer slow.Stop()
	ask()
	var a answer
	select {
	case a = <-answers:
	case <-slow.C:
		a = c.hedge(w.length, ask, answers)
	}
	if a.err == nil {
		c.hedges.took(w.length, time.Since(began))
		c.count.loaded.Add(int64(len(a.data)))
	}
	return a.data, a.err
}

// hedge asks once more, if it may, and returns the first answer with data.
func (c *Cache) hedge(length int64, ask func(), answers <-chan answer) answer {
	space := c.buffers.space(length)
	if !c.mayHedge(space) {
		return <-answers
	}
	defer c.release(space)
	c.count.hedges.Add(1)
	ask()
	first := <-answers
	if first.err != nil {
		if second := <-answers; second.err == nil {
			return second
		}
	}
	return first
}

func (c *Cache) mayHedge(space int64) bool {
	if !c.hedges.spend() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.closed && c.reserve(space, true)
}

func (c *Cache) release(space int64) {
	c.mu.Lock()
	c.used -= space
	c.mu.Unlock()
}

func (c *Cache) ask(ctx context.Context, w *window) answer {
	data := c.buffers.get(w.length)
	n, err := c.store.Get(ctx, w.first.key, data, w.start())
	switch {
	case n == len(data):
		return answer{data: data}
	case err == io.EOF && !w.sized && n > 0:
		return answer{data: c.buffers.fit(data[:n])}
	case err == nil, err == io.EOF && w.sized: // an answer that was cut must not pass for the end
		err = fmt.Errorf("get %s: %w: %d bytes instead of %d at %d", w.first.key, objstore.ErrUnavailable, n, w.length, w.start())
	}
	c.buffers.put(data)
	return answer{err: err}
}
