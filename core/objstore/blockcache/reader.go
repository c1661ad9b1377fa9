package blockcache

import (
	"context"
	"math"
	"path"
	"time"

	"ursula/core/objstore"
)

// A reader's allowance is how much memory it may hold ahead of its position. It grows by twice what
// the reader consumes, and halves in each halfLife, so it settles at what the reader consumes in
// about six seconds.
const (
	firstAllowance = 24 << 20 // two flushed objects, or the small ranges of about 64
	minAllowance   = 4 * chunkBytes
	maxAllowance   = 64 << 20
	halfLife       = 2 * time.Second

	// stallTimeout is how long a reader keeps its windows without making progress.
	stallTimeout = 2 * time.Second
	// failurePause is how long a reader requests nothing ahead after a request has failed.
	failurePause = time.Second
)

// reader implements objstore.ReadAhead. It holds the windows that it is going to read, which
// protects them from eviction.
type reader struct {
	cache   *Cache
	paged   bool
	looking bool // the reader only marks a lookup's read, which does not count as progress

	// The rest is guarded by Cache.mu.
	ctx       context.Context // used for its values; nil unless the reader is active
	stall     *time.Timer
	parts     []objstore.Part
	held      []*window
	lookups   map[*lookup]bool // lookups that the reader waits for
	allowance int64
	wanted    time.Time // time of the last call of Want
	retryAt   time.Time
	last      chunk // the chunk read last
	chunks    int   // read so far
}

// ReadAhead implements objstore.Copies.
func (c *Cache) ReadAhead(paged bool) objstore.ReadAhead {
	return &reader{cache: c, paged: paged, allowance: firstAllowance}
}

type readerKey struct{ cache *Cache }

// Attach implements objstore.ReadAhead.
func (r *reader) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, readerKey{r.cache}, r)
}

// consume notes a read of a chunk. The caller holds c.mu.
func (r *reader) consume(at chunk) {
	if at != r.last {
		r.chunks++
		r.last, r.allowance = at, min(r.allowance+2*chunkBytes, maxAllowance)
	}
}

// Want implements objstore.ReadAhead.
func (r *reader) Want(ctx context.Context, parts []objstore.Part) {
	c, now := r.cache, time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	if r.ctx == nil {
		r.ctx = context.WithoutCancel(ctx)
		r.stall, r.lookups = time.AfterFunc(stallTimeout, r.expire), make(map[*lookup]bool)
		c.readers[r] = true
	}
	if !r.wanted.IsZero() {
		left := math.Exp2(-float64(now.Sub(r.wanted)) / float64(halfLife))
		r.allowance = max(int64(float64(r.allowance)*left), minAllowance)
	}
	r.parts, r.wanted = parts, now
	r.fill()
}

// expire releases the windows of a reader that has stalled, unless it is waiting for the store.
func (r *reader) expire() {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	switch left := stallTimeout - time.Since(r.wanted); {
	case r.ctx == nil:
	case left > 0:
		r.stall.Reset(left)
	case r.waits():
		r.stall.Reset(stallTimeout)
	default:
		r.stop()
	}
}

func (r *reader) waits() bool {
	w := r.cache.windows[r.last]
	return w != nil && w.lru == nil && w.readers > 0
}

// Close implements objstore.ReadAhead.
func (r *reader) Close() {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	r.stop()
}

// stop makes the reader inactive. What it has loaded stays in the cache until it is evicted. The
// caller holds c.mu.
func (r *reader) stop() {
	if r.ctx == nil {
		return
	}
	r.stall.Stop()
	delete(r.cache.readers, r)
	for l := range r.lookups {
		r.leave(l)
	}
	for _, w := range r.held {
		r.cache.letGo(w)
		if !r.paged { // otherwise the next page may need it
			r.cache.cancelUnwanted(w)
		}
	}
	r.ctx, r.parts, r.held = nil, nil, nil
}

func (c *Cache) hold(w *window) {
	if w.holders++; w.holders == 1 {
		c.held += w.size
	}
}

func (c *Cache) letGo(w *window) {
	if w.holders--; w.holders == 0 {
		c.held -= w.size
	}
}

// fill holds the windows of the reader's parts, in order, and requests those that are missing, as
// far as its limits allow. A share that has shrunk only stops new requests: to give up loaded
// windows would mean fetching them twice. The caller holds c.mu.
func (r *reader) fill() {
	c, before := r.cache, r.held
	f := filling{reader: r}
	r.held = make([]*window, 0, len(before)+1)
	f.walk(f.keep) // first, so that no request evicts what is cached
	for _, w := range before {
		c.letGo(w)
		if w.err != nil {
			r.retryAt = time.Now().Add(failurePause)
		}
	}
	// Each reader leaves an eighth of what the others do not hold. So a newcomer finds memory, and
	// the shares of busy readers become equal. Windows that several readers hold count as their own
	// for each.
	share := (c.budget/4*3 - max(c.held-f.own, 0)) / 8 * 7
	f.used, f.limit, f.full = 0, min(r.allowance, share), time.Now().Before(r.retryAt)
	f.walk(f.load)
}

// filling is the state of a call of fill.
type filling struct {
	*reader
	limit int64 // no new requests are sent beyond this value of used
	used  int64 // memory of the chunks that precede the current one
	own   int64 // memory of the windows that the reader holds
	full  bool  // nothing more may be requested
}

// walk visits the chunks of the parts until the allowance is used up. visit gets the number of
// chunks that are left of a part, and returns the window of the first, if any.
func (f *filling) walk(visit func(p *objstore.Part, at chunk, left int64) *window) {
	var last *window
	for i := 0; i < len(f.parts) && f.used < f.allowance; i++ {
		p := &f.parts[i]
		from, to := p.Offset, p.Offset+p.Length
		size, sized := f.cache.sizes[p.Key]
		switch {
		case from < 0 && !sized:
			visit(p, chunk{}, 0)
			f.used += chunkBytes
			continue
		case from < 0:
			from, to = max(size+from, 0), size
		case sized:
			to = min(to, size)
		}
		for at := (chunk{p.Key, from / chunkBytes}); at.n < chunksOf(to) && f.used < f.allowance; {
			w := visit(p, at, chunksOf(to)-at.n)
			if w == nil {
				at, f.used = at.plus(1), f.used+chunkBytes
				continue
			}
			if w != last {
				f.used += w.size
			}
			at, last = w.first.plus(w.chunks), w
		}
	}
}

// mayHold reports whether readers may hold more memory. They leave a quarter of the cache to other
// reads, but may use half of that for the window at their position, so that a newcomer does not
// have to wait for memory.
func (f *filling) mayHold(size int64) bool {
	c := f.cache
	return c.held+size <= c.budget/4*3 || f.used == 0 && c.held+size <= c.budget/8*7
}

func (f *filling) take(w *window) {
	if n := len(f.held); n == 0 || f.held[n-1] != w {
		f.cache.hold(w)
		f.held, f.own = append(f.held, w), f.own+w.size
	}
}

// keep holds the window of a chunk, if there is one.
func (f *filling) keep(_ *objstore.Part, at chunk, _ int64) *window {
	w := f.cache.windows[at]
	if w != nil && (w.holders > 0 || f.mayHold(w.size)) {
		f.take(w)
	}
	return w
}

// load requests a chunk that is missing, with those that follow, and starts the lookup that a part
// needs.
func (f *filling) load(p *objstore.Part, at chunk, left int64) *window {
	c := f.cache
	if p.Locate != nil && at.n > 0 { // the object may end before this chunk
		return c.windows[at]
	}
	if !f.full && left > 0 && !c.has(at) {
		w := f.request(p, at, left)
		if f.full = w == nil; !f.full {
			f.take(w)
		}
	}
	if left == 0 && !f.full || p.Locate != nil && c.has(at) {
		f.look(p)
	}
	return c.windows[at]
}

// request returns nil if a limit does not allow another window.
func (f *filling) request(p *objstore.Part, at chunk, left int64) *window {
	c := f.cache
	// Use at most half the limit, so that one window loads while another is read.
	chunks := min(left, c.window, max(f.limit/2/chunkBytes, 1))
	if f.used == 0 && f.chunks <= 1 && !f.paged {
		chunks = min(chunks, 2) // a large request would delay the first byte
	}
	chunks = c.missing(at, chunks)
	space := c.buffers.space(chunks*chunkBytes) + windowOverhead
	if f.used > 0 && f.used+space > f.limit || !f.mayHold(space) {
		return nil
	}
	if f.paged && at.n == 0 && c.carried[path.Dir(at.key)] > 0 {
		return c.begin(f.ctx, at, chunks)
	}
	w := c.request(f.ctx, at, chunks, true)
	switch {
	case w == nil:
	case f.paged && w.chunks == left: // the next page may continue there
		next := at.plus(w.chunks)
		putBounded(c.triggers, maxTriggers, next, trigger{next: next.n, chunks: min(chunksOf(p.Length), c.window)})
	default:
		w.announced = true
	}
	return w
}
