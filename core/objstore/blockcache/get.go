package blockcache

import (
	"context"
	"fmt"
	"io"
	"math/bits"
	"slices"
	"sync"
	"time"

	"ursula/core/base/ask"
	"ursula/core/objstore"
)

// Get implements objstore.Store.
func (c *Cache) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	if len(dst) == 0 || offset < 0 || objstore.CheckKey(key) != nil || objstore.IsReadOnce(ctx) {
		if objstore.IsReread(ctx) {
			c.Forget(key)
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

// readPart reads the part of a range that its first window or slot holds. It returns 0 and no error if the slot was lost; the caller then retries.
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

// find returns the window, possibly still loading, or the slot that holds an offset. The caller must unpin the window.
// Both are nil if memory is full.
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
	}
	return w, nil, nil
}

// isLoaded reports whether a chunk can be read without waiting for the store. The caller holds c.mu.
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

type response struct {
	data []byte
	err  error
}

// fetch loads the bytes of a window: all of them, or those up to the end of an object whose
// size was not known.
func (c *Cache) fetch(ctx context.Context, w *window) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // of the slower request, if there were two
	answers, began := make(chan response, 2), time.Now()
	send := func() {
		c.count.Requests.Add(1)
		c.tasks.Go(func() { answers <- c.getWindow(ctx, w) })
	}
	slow := time.NewTimer(c.hedges.delay(w.length))
	defer slow.Stop()
	send()
	var a response
	select {
	case a = <-answers:
	case <-slow.C:
		a = c.hedge(w.length, send, answers)
	}
	if a.err == nil {
		c.hedges.observe(w.length, time.Since(began))
		c.count.LoadedBytes.Add(int64(len(a.data)))
	}
	return a.data, a.err
}

// hedge sends a second request if the budget allows, and returns the first successful response.
func (c *Cache) hedge(length int64, send func(), answers <-chan response) response {
	space := c.buffers.space(length)
	ok, spare := c.beginHedge(space)
	if !ok {
		return <-answers
	}
	defer c.endHedge(space, spare)
	c.count.Hedges.Add(1)
	send()
	first := <-answers
	if first.err != nil {
		if second := <-answers; second.err == nil {
			return second
		}
	}
	return first
}

// beginHedge takes the credit and the memory for a hedge. Read-ahead can fill the memory with
// windows that wait behind the slow one, so one hedge at a time may use spare memory, beyond the
// budget.
func (c *Cache) beginHedge(space int64) (ok, spare bool) {
	if !c.hedges.spend() {
		return false, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return false, false
	case c.reserve(space, true):
		return true, false
	case c.spareInUse:
		return false, false
	}
	c.spareInUse = true
	return true, true
}

func (c *Cache) endHedge(space int64, spare bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if spare {
		c.spareInUse = false
	} else {
		c.used -= space
	}
}

func (c *Cache) getWindow(ctx context.Context, w *window) response {
	data := c.buffers.get(w.length)
	n, err := c.store.Get(ctx, w.first.key, data, w.start())
	clear(data[n : n+padding]) // the disk gets whole pages, and a reused buffer may hold an object that was deleted since
	switch {
	case n == len(data):
		return response{data: data}
	case err == io.EOF && !w.sized && n > 0:
		return response{data: c.buffers.fit(data[:n])}
	case err == nil, err == io.EOF && w.sized: // a truncated response must not be mistaken for the end of the object
		err = fmt.Errorf("get %s: %w: %d bytes instead of %d at %d", w.first.key, objstore.ErrUnavailable, n, w.length, w.start())
	}
	c.buffers.put(data)
	return response{err: err}
}

const (
	hedgeOneIn = 20      // at most one request in this many is hedged
	hedgeBurst = 5       // maximum burst of hedges
	hedgeFirst = 2       // hedges that a new cache may send before it has earned any
	slowRate   = 8 << 20 // bytes a second: about a tenth of what one request gets from S3
	samples    = 100
	classes    = 7 // by the length of a window: one chunk, up to 3, up to 7, ...
)

// hedges decides when a request is slow enough to be hedged, and limits the rate of hedges.
type hedges struct {
	mu     sync.Mutex
	recent [classes]recent
	credit int // hedges, times hedgeOneIn
}

// recent is a ring buffer of a size class's latest request durations.
type recent struct {
	times []time.Duration
	next  int
}

// delay counts a request, and returns how long to wait before hedging it: 1.5 times the 95th percentile. Without that
// margin, the credit would be spent on responses that are about to arrive.
// Until there are enough samples, it returns a time that a healthy store hardly ever takes.
func (h *hedges) delay(length int64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.credit = min(h.credit+1, hedgeBurst*hedgeOneIn)
	times := slices.Clone(h.recent[class(length)].times)
	if len(times) < hedgeOneIn {
		return ask.HedgeDelay + time.Duration(length)*time.Second/slowRate
	}
	slices.Sort(times)
	return times[len(times)*(hedgeOneIn-1)/hedgeOneIn] * 3 / 2
}

// spend takes the credit for one hedge, and reports whether there was enough.
func (h *hedges) spend() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.credit < hedgeOneIn {
		return false
	}
	h.credit -= hedgeOneIn
	return true
}

func (h *hedges) observe(length int64, d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &h.recent[class(length)]
	if len(r.times) < samples {
		r.times = append(r.times, d)
		return
	}
	r.times[r.next] = d
	r.next = (r.next + 1) % samples
}

func class(length int64) int {
	return min(bits.Len64(uint64(length/chunkBytes)), classes-1)
}
