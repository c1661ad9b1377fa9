// Package blockcache caches ranges of another store's objects in memory and on the local disk, to
// minimize requests to that store.
//
// Objects must be immutable, and keys must never be reused. An object is divided into chunks. One
// request loads a window of adjacent chunks. Windows stay in memory, and their chunks are written
// to the disk in the background. A reader that announces its ranges (ReadAhead) has them loaded
// concurrently. For other reads, windows grow with each sequential step.
//
// Invariants:
//   - readers of the same chunk share a request, which is canceled when the last of them gives up;
//   - an error is returned unchanged to the waiting readers, and never cached;
//   - memory and disk each have a budget. If memory is full, reads bypass the cache; if the disk
//     fails, only memory is used;
//   - data that was read once is evicted before data that was read repeatedly, so a scan does not
//     displace the working set.
//
// The package does not verify what it reads from the disk, because its callers do: every part of a
// cold object has a checksum. A caller that finds damage reads again (objstore.Reread). DESIGN.md
// has the reasons.
package blockcache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/base/stats"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

const (
	// chunkBytes is the unit of the cache: four uncompressed blocks of a cold object with their
	// headers, so that most block reads touch only one chunk.
	chunkBytes = 4 * 65_544

	// maxWindow limits the chunks per request: 10 MiB, enough for a whole flushed object of 8 MiB
	// and its index.
	maxWindow = 40

	// maxSizes limits the number of cached object sizes.
	maxSizes = 16 << 10
)

// DefaultMemory is the default memory budget, in bytes.
const DefaultMemory = 64 << 20

// Options configure a Cache.
type Options struct {
	Memory int64 // bytes; 0 means DefaultMemory

	// Disk is the budget of the disk cache in bytes, or 0 for none. Its file is in Dir, which must
	// belong to this Cache alone.
	FS   vfs.FS
	Dir  string
	Disk int64
	// KeepFree is how many bytes the file system must have left for the cache to grow.
	KeepFree int64
	// Pacer paces the writes to the disk. Optional.
	Pacer *pacer.Pacer
}

// Cache is an objstore.Store in front of another one.
type Cache struct {
	store   objstore.Store
	budget  int64 // memory limit in bytes
	window  int64 // maximum chunks per request
	buffers buffers
	disk    *disk // nil without one
	hedges  hedges
	count   Stats
	tasks   sync.WaitGroup

	mu         sync.Mutex
	closed     bool
	windows    map[chunk]*window   // a window is listed under each of its chunks
	lru        slru[*window]       // loaded windows only
	used       int64               // bytes of memory
	held       int64               // the part of used that readers hold
	spareInUse bool                // a hedge has memory beyond the budget
	readers    map[*reader]bool    // the active ones
	lookups    map[subject]*lookup // lookups in progress
	maxChunks  int64               // upper bound on the numbers of cached chunks, exclusive
	sizes      map[string]int64    // object sizes
	// generation is incremented by Forget, so that a concurrent Stat does not cache a stale size.
	generation uint64
	triggers   map[chunk]trigger
	// carried holds, by directory, the window size in chunks of a reader that reached the end of an
	// object.
	carried map[string]int64
}

var _ objstore.Copies = (*Cache)(nil)

// chunk identifies a range of chunkBytes in an object.
type chunk struct {
	key string
	n   int64 // index within the object
}

func (c chunk) plus(n int64) chunk { return chunk{c.key, c.n + n} }

func chunksOf(bytes int64) int64 { return (bytes + chunkBytes - 1) / chunkBytes }

// Open returns a Cache in front of a store. The cache on disk begins empty, whatever an
// earlier process left in the directory. Close it before the store.
func Open(store objstore.Store, o Options) (*Cache, error) {
	if o.Memory == 0 {
		o.Memory = DefaultMemory
	}
	c := &Cache{
		store:    store,
		budget:   o.Memory,
		window:   min(max(o.Memory/6/chunkBytes, 1), maxWindow),
		windows:  make(map[chunk]*window),
		lru:      newSLRU[*window](o.Memory),
		readers:  make(map[*reader]bool),
		lookups:  make(map[subject]*lookup),
		sizes:    make(map[string]int64),
		triggers: make(map[chunk]trigger),
		carried:  make(map[string]int64),
	}
	c.hedges.credit = hedgeFirst * hedgeOneIn
	c.buffers.largest = c.window*chunkBytes + padding
	if o.Disk < slotBytes {
		return c, nil
	}
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return nil, fmt.Errorf("open block cache: %w", err)
	}
	file, err := o.FS.Create(path.Join(o.Dir, fileName))
	if err != nil {
		return nil, fmt.Errorf("open block cache: %w", err)
	}
	c.disk = newDisk(o, file)
	return c, nil
}

// Close cancels background requests and removes the cache file. It must not be called concurrently
// with other methods.
func (c *Cache) Close() {
	c.mu.Lock()
	c.closed = true
	for r := range c.readers {
		r.stop()
	}
	for _, w := range c.windows {
		w.cancel()
	}
	c.mu.Unlock()
	c.tasks.Wait()
	if c.disk != nil {
		c.disk.remove()
	}
}

// Put implements objstore.Store. It caches nothing: the writer still has the data in memory, and
// most of it is never read back.
func (c *Cache) Put(ctx context.Context, key string, parts ...[]byte) error {
	err := c.store.Put(ctx, key, parts...)
	if err == nil { // a repair that fails must not cost the last copy
		c.Forget(key)
	}
	return err
}

// Delete implements objstore.Store.
func (c *Cache) Delete(ctx context.Context, key string) error {
	err := c.store.Delete(ctx, key)
	c.Forget(key)
	return err
}

// Forget implements objstore.Copies.
func (c *Cache) Forget(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation++
	delete(c.sizes, key)
	for at := (chunk{key: key}); at.n < c.maxChunks; at.n++ {
		if w := c.windows[at]; w != nil {
			c.unlink(w)
		}
		c.disk.forget(at)
	}
}

// List implements objstore.Store.
func (c *Cache) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return c.store.List(ctx, prefix)
}

// Stat implements objstore.Store. It may return the cached size of an object that another node has
// deleted.
func (c *Cache) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := ctx.Err(); err != nil {
		return objstore.Object{}, err
	}
	if objstore.IsDirect(ctx) || objstore.IsReread(ctx) {
		return c.store.Stat(ctx, key)
	}
	c.mu.Lock()
	size, known := c.sizes[key]
	drops := c.generation
	c.mu.Unlock()
	if known {
		return objstore.Object{Key: key, Size: size}, nil
	}
	h := hedged[objstore.Object]{
		cache: c, awaited: func() bool { return true },
		request: func(ctx context.Context) (objstore.Object, error) { return c.store.Stat(ctx, key) },
	}
	object, err := h.do(ctx)
	if err != nil {
		return object, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.generation == drops {
		putBounded(c.sizes, maxSizes, key, object.Size)
	}
	return object, nil
}

// putBounded sets m[k], and evicts an arbitrary element if the map is full.
func putBounded[K comparable, V any](m map[K]V, limit int, k K, v V) {
	if _, ok := m[k]; !ok && len(m) >= limit {
		for old := range m {
			delete(m, old)
			break
		}
	}
	m[k] = v
}

// Stats holds a Cache's cumulative counters and its current size.
type Stats struct {
	Memory   Reads         // answered from memory
	Disk     Reads         // answered from the disk
	Waits    Reads         // reads that had to wait for a request
	Bypassed stats.Counter // reads that bypassed the cache, because memory was full

	Requests    stats.Counter // requests for windows, hedges included
	Hedges      stats.Counter
	LoadedBytes stats.Counter

	DiskFailures stats.Counter
	MemoryBytes  int64 // currently cached
	DiskBytes    int64
}

// Reads counts reads of one kind. A read that spans chunks may count more than once.
type Reads struct{ Count, Bytes stats.Counter }

// Stats returns the current statistics. It is safe for concurrent use.
func (c *Cache) Stats() Stats {
	s := stats.Snapshot(&c.count)
	c.mu.Lock()
	defer c.mu.Unlock()
	s.MemoryBytes = c.used
	if c.disk != nil {
		s.DiskBytes = int64(len(c.disk.slots)) * slotBytes
	}
	return s
}

func (r *Reads) add(bytes int) {
	r.Count.Add(1)
	r.Bytes.Add(int64(bytes))
}

// clearEvery bounds how long the cache keeps a copy. Other nodes delete objects without telling
// this one.
const clearEvery = 12 * time.Hour

// Clear forgets all copies and empties the file on disk.
func (c *Cache) Clear() error {
	if c.disk != nil {
		c.disk.writing.Lock() // wait for a write in progress
		defer c.disk.writing.Unlock()
	}
	c.forgetAll()
	if c.disk == nil {
		return nil
	}
	if err := errors.Join(c.disk.file.Truncate(0), c.disk.file.Sync()); err != nil {
		c.count.DiskFailures.Add(1)
		return fmt.Errorf("empty the block cache: %w", err)
	}
	return nil
}

func (c *Cache) forgetAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation++
	clear(c.sizes)
	for _, w := range c.windows {
		c.unlink(w)
	}
	if d := c.disk; d != nil {
		for _, s := range d.slots {
			d.drop(s)
		}
		d.allocated, d.free = 0, nil
	}
}

// ClearRegularly clears the cache twice a day until ctx ends. It must return before Close is
// called.
func (c *Cache) ClearRegularly(ctx context.Context) {
	for backoff.Sleep(ctx, clearEvery) == nil {
		_ = c.Clear() // Stats counts the failure, and the next round tries again
	}
}

// RemoveFile removes what a killed process left in a directory that no Cache uses now.
func RemoveFile(files vfs.FS, dir string) error {
	if err := files.Remove(path.Join(dir, fileName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the block cache of an earlier start: %w", err)
	}
	return nil
}
