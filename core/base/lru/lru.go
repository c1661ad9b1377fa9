// Package lru is a cache that is bounded by the memory of its values, and evicts the least recently
// used.
package lru

import (
	"container/list"
	"sync"
)

// Sized is a value that knows about how many bytes of memory it holds. The number must not change.
type Sized interface{ Memory() int }

// Cache maps keys to values. All methods may be called concurrently.
type Cache[K comparable, V Sized] struct {
	limit int

	mu     sync.Mutex
	memory int
	byKey  map[K]*list.Element // element values are cache entries
	order  *list.List          // most recent first
}

type entry[K comparable, V Sized] struct {
	key   K
	value V
}

// New returns a cache whose values take at most limit bytes.
func New[K comparable, V Sized](limit int) *Cache[K, V] {
	return &Cache[K, V]{limit: limit, byKey: make(map[K]*list.Element), order: list.New()}
}

// Get returns the value of a key, if the cache has it.
func (c *Cache[K, V]) Get(key K) (value V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.byKey[key]
	if !ok {
		return value, false
	}
	c.order.MoveToFront(e)
	return e.Value.(entry[K, V]).value, true
}

// Add stores a value, and evicts others to make room. It does nothing if the key has a value
// already, or if the value alone exceeds the limit.
func (c *Cache[K, V]) Add(key K, value V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.byKey[key]; ok || value.Memory() > c.limit {
		return
	}
	c.byKey[key] = c.order.PushFront(entry[K, V]{key, value})
	c.memory += value.Memory()
	for c.memory > c.limit {
		c.remove(c.order.Back())
	}
}

// Remove drops the value of a key, if there is one.
func (c *Cache[K, V]) Remove(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.byKey[key]; ok {
		c.remove(e)
	}
}

func (c *Cache[K, V]) remove(e *list.Element) {
	old := c.order.Remove(e).(entry[K, V])
	delete(c.byKey, old.key)
	c.memory -= old.value.Memory()
}
