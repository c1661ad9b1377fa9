package buckets

import (
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// cache is a node's copy of the entries of all buckets. Lookups take no lock, and the cost of an
// update depends only on the number of buckets in it.
type cache struct {
	buckets sync.Map    // namespace.Bucket by name
	loaded  atomic.Bool // buckets has been filled once
	latest  atomic.Pointer[revision]

	mu    sync.Mutex // serializes updates, and guards stamp
	stamp stream.MetadataStamp
}

// revision is the time between two changes of a cache. Revisions form a list, so that a waiter can
// examine each change instead of all buckets.
type revision struct {
	ended chan struct{} // closed once the other fields are set
	next  *revision
	set   []namespace.Settings // the settings of the buckets that next has added or changed
}

func newCache() *cache {
	c := new(cache)
	c.latest.Store(&revision{ended: make(chan struct{})})
	return c
}

// get returns a bucket, and reports whether its settings are known. The built-in bucket has an
// entry only once it has settings.
func (c *cache) get(name string) (b namespace.Bucket, known bool) {
	loaded := c.loaded.Load() // first, or the first update could add the entry in between
	if entry, found := c.buckets.Load(name); found {
		return entry.(namespace.Bucket), true
	}
	return b, loaded && name == stream.DefaultBucket
}

func (c *cache) has(name string) bool {
	_, known := c.get(name)
	return known
}

// all returns the buckets in no order.
func (c *cache) all() iter.Seq[namespace.Bucket] {
	return func(yield func(namespace.Bucket) bool) {
		c.buckets.Range(func(_, entry any) bool { return yield(entry.(namespace.Bucket)) })
	}
}

// currentStamp returns the stamp of the last update.
func (c *cache) currentStamp() stream.MetadataStamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stamp
}

// update applies the changes after a stamp. It ignores partial changes if another update has
// replaced that stamp.
func (c *cache) update(after stream.MetadataStamp, changes namespace.Changes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if changes.Partial && after != c.stamp {
		return
	}
	deleted := changes.Deleted
	if !changes.Partial {
		deleted = c.namesExcept(changes.Buckets)
	}
	for _, name := range deleted {
		c.buckets.Delete(name)
	}
	var set []namespace.Settings
	for _, b := range changes.Buckets {
		if old, _ := c.get(b.Name); old != b {
			c.buckets.Store(b.Name, b)
			set = append(set, b.Settings)
		}
	}
	c.stamp = changes.Stamp
	c.loaded.Store(true)
	if len(set)+len(deleted) > 0 {
		c.endRevision(set)
	}
}

// namesExcept returns the names of the cached buckets that are not among kept.
func (c *cache) namesExcept(kept []namespace.Bucket) (names []string) {
	isKept := make(map[string]bool, len(kept))
	for _, b := range kept {
		isKept[b.Name] = true
	}
	for b := range c.all() {
		if !isKept[b.Name] {
			names = append(names, b.Name)
		}
	}
	return names
}

func (c *cache) endRevision(set []namespace.Settings) {
	next := &revision{ended: make(chan struct{})}
	last := c.latest.Swap(next)
	last.next, last.set = next, set
	close(last.ended)
}

// await returns when a later revision has given a bucket settings of a kind, or ctx ends. The
// caller must not keep r meanwhile, because r keeps all later revisions in memory.
func (r *revision) await(ctx context.Context, kind func(namespace.Settings) bool) {
	for ; ; r = r.next {
		select {
		case <-ctx.Done():
			return
		case <-r.ended:
		}
		if slices.ContainsFunc(r.set, kind) {
			return
		}
	}
}
