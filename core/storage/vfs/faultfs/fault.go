package faultfs

import (
	"fmt"
	"math"
	"strings"
)

// Rule makes operations fail. The zero Nth fails every match.
type Rule struct {
	Op    Op
	Match string // substring of the name, empty for every file
	Nth   int    // fail only this match, counted from 1 after Inject
	// Short is the number of bytes that OpWrite or OpSync writes before the error. A sync counts
	// whole dirty pages.
	Short int
	Err   error

	seen int
}

// Inject adds a rule.
func (m *FS) Inject(r Rule) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rules = append(m.rules, &r)
}

// ClearRules removes all rules.
func (m *FS) ClearRules() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rules = nil
}

// SetFree sets the disk's free space; a negative value removes the limit. Space is counted in whole
// pages, and a removed file frees its pages when it is closed.
func (m *FS) SetFree(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if bytes < 0 {
		m.budget = -1
		return
	}
	m.budget = m.used + bytes
}

// Free implements vfs.FS. Without a limit from SetFree it returns math.MaxInt64.
func (m *FS) Free(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.budget >= 0 {
		m.faults++
	}
	return m.freeBytes(), nil
}

func (m *FS) freeBytes() int64 {
	if m.budget < 0 {
		return math.MaxInt64
	}
	return max(m.budget-m.used, 0)
}

// account runs do, and counts the space that it takes or frees in a file.
func (m *FS) account(n *node, do func()) {
	before := n.space()
	do()
	m.used += n.space() - before
}

// Evict drops all clean pages from the cache, as the kernel may at any time. That shows only after
// a failed Sync.
func (m *FS) Evict() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.eachFile((*node).evict)
}

// FlipBit inverts one bit of what a file holds, on disk and in the cache.
func (m *FS) FlipBit(name string, offset int64, bit uint) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, err := m.lookup(OpOpen, name)
	if err != nil {
		return err
	}
	n := at.node
	if offset >= n.data.size {
		return fmt.Errorf("faultfs: flip bit at %d of %s: beyond the end", offset, name)
	}
	for _, c := range []content{n.data, n.synced} {
		if b := []byte{0}; offset < c.size {
			c.read(b, offset)
			c.write([]byte{b[0] ^ 1<<bit}, offset)
		}
	}
	return nil
}

// partial is an injected error before which WriteAt or Sync writes some bytes.
type partial struct {
	bytes int
	err   error
}

// Error implements error.
func (s *partial) Error() string { return s.err.Error() }

// enter counts an operation and returns the error that a rule injects, if any.
func (m *FS) enter(op Op, name string) error {
	m.counts[op]++
	for _, r := range m.rules {
		if r.Op != op || !strings.Contains(name, r.Match) {
			continue
		}
		r.seen++
		if r.Nth != 0 && r.Nth != r.seen {
			continue
		}
		m.faults++
		if op == OpWrite || op == OpSync {
			return &partial{bytes: r.Short, err: r.Err}
		}
		return r.Err
	}
	return nil
}
