// Package keyed has a lock for each value of a key.
package keyed

import (
	"context"
	"sync"
)

// Mutex is a set of locks that may be held during slow operations, because waiting for one can be
// cancelled. It takes memory only for the locks that are held. The zero value is ready to use.
type Mutex[K comparable] struct {
	mu   sync.Mutex
	held map[K]chan struct{} // closed by Unlock
}

// Lock locks a key. It returns the cause of ctx if that ends while another goroutine holds the key.
func (m *Mutex[K]) Lock(ctx context.Context, key K) error {
	for {
		unlocked := m.try(key)
		if unlocked == nil {
			return nil
		}
		select {
		case <-unlocked:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// try returns nil if it has locked the key, and otherwise the channel to wait for.
func (m *Mutex[K]) try(key K) <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if unlocked, ok := m.held[key]; ok {
		return unlocked
	}
	if m.held == nil {
		m.held = make(map[K]chan struct{})
	}
	m.held[key] = make(chan struct{})
	return nil
}

// Unlock unlocks a key, which must be locked.
func (m *Mutex[K]) Unlock(key K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.held[key])
	delete(m.held, key)
}
