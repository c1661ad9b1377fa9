package faultfs

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
)

// Rule makes operations fail. The zero Nth fails every match.
type Rule struct {
	Op    Op
	Match string // substring of the name, empty for every file
	Nth   int    // fail only this match, counted from 1 after Inject
	Short int    // for OpWrite: bytes written before the error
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

// SetFree makes the disk have this many bytes free from now on; a negative
// value lifts the limit. Space is counted in whole pages, and removing a file
// gives its pages back.
func (m *FS) SetFree(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if bytes < 0 {
		m.budget = -1
		return
	}
	m.budget = m.used + bytes
}

// Free implements vfs.FS: what SetFree left, or a lot without a limit.
func (m *FS) Free(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.budget < 0 {
		return math.MaxInt64, nil
	}
	m.faults++
	return max(m.budget-m.used, 0), nil
}

// FlipBit inverts one bit of what a file holds, on disk and in the cache.
func (m *FS) FlipBit(name string, offset int64, bit uint) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup(OpOpen, name)
	if err != nil {
		return err
	}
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

// shortWrite is how a rule tells WriteAt to write a part first.
type shortWrite struct {
	bytes int
	err   error
}

// Error implements error.
func (s *shortWrite) Error() string { return s.err.Error() }

// enter counts an operation and asks the rules about it.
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
		if op == OpWrite {
			return &shortWrite{bytes: r.Short, err: r.Err}
		}
		return r.Err
	}
	return nil
}

// fits returns how many bytes of a write find room.
func (m *FS) fits(n *node, off int64, length int) int {
	if m.budget < 0 {
		return length
	}
	room := n.pages() + max(0, m.budget-m.used) - off
	return int(max(0, min(int64(length), room)))
}

// KillClone returns the file system as the end of the process leaves it: all
// that was written is there, and no lock is held. What was not synced can still be
// lost in a later power cut.
func (m *FS) KillClone() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	after := New()
	copies := map[*node]*node{nil: nil}
	clone := func(n *node) *node {
		if _, done := copies[n]; !done {
			copies[n] = &node{data: n.data.clone(), synced: n.synced.clone(), changed: n.changed, dirty: maps.Clone(n.dirty)}
		}
		return copies[n]
	}
	for name, d := range m.dirs {
		copied := newDirectory()
		for base, n := range d.entries {
			copied.entries[base] = clone(n)
			after.used += n.pages()
		}
		for base, n := range d.durable {
			copied.durable[base] = clone(n)
		}
		for _, c := range d.pending {
			copied.pending = append(copied.pending, entryChange{c.removed, c.added, clone(c.node)})
		}
		after.dirs[name] = copied
	}
	return after
}

// CrashClone returns the file system as a power cut might leave it now. The
// clone has no rules, no observer, no locks and no space limit. The same state
// and the same random numbers give the same clone.
func (m *FS) CrashClone(rng *rand.Rand) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	after := New()
	crashed := make(map[*node]*node)
	for _, name := range slices.Sorted(maps.Keys(m.dirs)) {
		after.dirs[name] = m.dirs[name].crash(rng, crashed)
	}
	for _, d := range after.dirs {
		for _, n := range d.entries {
			after.used += n.pages()
		}
	}
	return after
}

// crash keeps each change that was not synced with a chance of one half.
func (d *directory) crash(rng *rand.Rand, crashed map[*node]*node) *directory {
	kept := maps.Clone(d.durable)
	for _, c := range d.pending {
		if rng.IntN(2) == 0 {
			c.on(kept)
		}
	}
	after := newDirectory()
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		n := kept[name]
		if crashed[n] == nil {
			crashed[n] = n.crash(rng)
		}
		after.entries[name] = crashed[n]
	}
	after.durable = maps.Clone(after.entries)
	return after
}

// crash keeps the synced bytes, and of each page written since all, nothing,
// the beginning or the end. The new size may or may not have reached the disk.
func (n *node) crash(rng *rand.Rand) *node {
	data := n.synced.clone()
	if n.data.size != data.size && rng.IntN(2) == 0 {
		data.resize(n.data.size)
	}
	end := min(data.size, n.data.size)
	for _, page := range slices.Sorted(maps.Keys(n.dirty)) {
		from, to := torn(rng, int(min(page*PageSize, end)), int(min((page+1)*PageSize, end)))
		part := make([]byte, to-from)
		n.data.read(part, int64(from))
		data.write(part, int64(from))
	}
	return &node{data: data, synced: data.clone(), changed: n.changed}
}

// torn picks the part of a written page that reached the disk.
func torn(rng *rand.Rand, from, to int) (int, int) {
	if from == to {
		return from, to
	}
	cut := from + rng.IntN(to-from)
	switch rng.IntN(4) {
	case 0:
		return from, from
	case 1:
		return from, cut
	case 2:
		return cut, to
	default:
		return from, to
	}
}
