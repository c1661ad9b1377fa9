package iolock

import (
	"sync"
	"sync/atomic"
)

// RWMutex is like sync.RWMutex, but a goroutine that waits for it is durably blocked. While there
// is no writer, a reader takes one atomic operation to lock it. A waiting writer keeps new readers
// out, and those get the lock before the next writer. The zero value is unlocked.
type RWMutex struct {
	writers Mutex
	// readers counts the readers that hold or wait for the lock, minus excluded while a writer
	// holds or waits for it.
	readers atomic.Int64
	leaving atomic.Int64 // readers for which the writer waits

	mayRead, mayWrite semaphore
}

const excluded = 1 << 40

// RLock locks m for reading.
func (m *RWMutex) RLock() {
	if m.readers.Add(1) < 0 {
		m.mayRead.acquire()
	}
}

// TryRLock locks m for reading unless a writer holds it or waits for it, and reports whether it
// did.
func (m *RWMutex) TryRLock() bool {
	for n := m.readers.Load(); n >= 0; n = m.readers.Load() {
		if m.readers.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// RUnlock undoes one RLock.
func (m *RWMutex) RUnlock() {
	if m.readers.Add(-1) < 0 && m.leaving.Add(-1) == 0 {
		m.mayWrite.release(1)
	}
}

// Lock locks m for writing.
func (m *RWMutex) Lock() {
	m.writers.Lock()
	if active := m.readers.Add(-excluded) + excluded; active > 0 && m.leaving.Add(active) > 0 {
		m.mayWrite.acquire()
	}
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() {
	if waiting := m.readers.Add(excluded); waiting > 0 {
		m.mayRead.release(waiting)
	}
	m.writers.Unlock()
}

// semaphore is a counting semaphore that begins at 0.
type semaphore struct {
	mu      sync.Mutex
	count   int64
	changed sync.Cond
}

func (s *semaphore) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed.L == nil {
		s.changed.L = &s.mu
	}
	for s.count == 0 {
		s.changed.Wait()
	}
	s.count--
}

func (s *semaphore) release(n int64) {
	s.mu.Lock()
	s.count += n
	s.mu.Unlock()
	s.changed.Broadcast()
}
