// Package dirty provides a deduplicating set of pending work for a loop, and the signal that wakes
// the loop.
package dirty

import "sync"

// Set holds each element once, however often it is marked. Its methods are safe for concurrent use
// and do not block.
type Set[K comparable] struct {
	kick chan struct{} // has an element when something was marked

	mu  sync.Mutex
	set map[K]struct{}
}

// NewSet returns an empty set.
func NewSet[K comparable]() *Set[K] {
	return &Set[K]{kick: make(chan struct{}, 1), set: make(map[K]struct{})}
}

// Kicked receives after something was marked.
func (s *Set[K]) Kicked() <-chan struct{} { return s.kick }

// Mark adds k and wakes the loop.
func (s *Set[K]) Mark(k K) {
	s.Add(k)
	Wake(s.kick)
}

// Add adds k without waking the loop.
func (s *Set[K]) Add(k K) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.set[k] = struct{}{}
}

// Take returns the elements and empties the set.
func (s *Set[K]) Take() map[K]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.set
	s.set = make(map[K]struct{})
	return taken
}

// Wake wakes the loop that receives from c, a channel of capacity one. It never waits: if a
// wake-up is pending, that one covers this call too.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
