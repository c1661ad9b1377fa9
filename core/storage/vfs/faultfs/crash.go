package faultfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// KillClone returns the file system as a killed process leaves it: all writes are visible, and no
// file is open or locked. Unsynced data can still be lost in a later power cut. The clone has no
// rules, no observer and no space limit.
func (m *FS) KillClone() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	var copies clones
	defer copies.forget()
	return newFS(copies.of(m.root), copies.of(m.working), m.mount)
}

// clones lists the nodes that have a copy. A node can have several names: present, durable and
// pending ones. It is no map, because exact simulations limit the size of maps with pointer keys.
type clones []*node

func (copies *clones) forget() {
	for _, n := range *copies {
		n.clone = nil
	}
}

func (copies *clones) of(n *node) *node {
	if n == nil {
		return nil
	}
	if n.clone != nil {
		return n.clone
	}
	copied := &node{
		id: n.id, data: n.data.clone(), synced: n.synced.clone(), shortest: n.shortest,
		dirty: maps.Clone(n.dirty), holes: maps.Clone(n.holes), changed: n.changed,
	}
	n.clone, *copies = copied, append(*copies, n)
	if n.dir == nil {
		return copied
	}
	copied.dir = newDirectory().dir
	for name, inner := range n.dir.durable {
		copied.dir.durable[name] = copies.of(inner)
	}
	copied.dir.entries = maps.Clone(copied.dir.durable)
	for _, c := range n.dir.pending {
		copied.dir.apply(entryChange{c.removed, c.added, copies.of(c.node)})
	}
	return copied
}

// CrashClone returns the file system as a power cut might leave it now. The
// clone has no rules, no observer, no locks and no space limit. The same state
// and the same random numbers give the same clone.
func (m *FS) CrashClone(rng *rand.Rand) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	return newFS(m.root.crash(rng), m.working.crash(rng), m.mount+1)
}

func (n *node) crash(rng *rand.Rand) *node {
	if n.dir == nil {
		data := n.crashContent(rng)
		after := &node{id: n.id, data: data, synced: data.clone(), shortest: data.size, holes: maps.Clone(n.holes), changed: n.changed}
		maps.DeleteFunc(after.holes, func(i int64, _ bool) bool { return i >= int64(len(data.pages)) || data.pages[i] != nil })
		return after
	}
	entries := n.dir.crash(rng)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		entries[name] = entries[name].crash(rng)
	}
	return &node{id: n.id, dir: &directory{entries: entries, durable: maps.Clone(entries)}, changed: n.changed}
}

// crash returns the surviving entries. Each unsynced change survives with probability 1/2, together
// with all earlier changes to the same names. Otherwise a file could end up with two names, or with
// none.
func (d *directory) crash(rng *rand.Rand) map[string]*node {
	var kept []entryChange
	needed := make(map[string]bool)
	for _, c := range slices.Backward(d.pending) {
		if rng.IntN(2) == 0 || needed[c.removed] || needed[c.added] {
			kept = append(kept, c)
			needed[c.removed], needed[c.added] = true, true
			delete(needed, "")
		}
	}
	entries := maps.Clone(d.durable)
	for _, c := range slices.Backward(kept) {
		c.on(entries)
	}
	return entries
}

func (n *node) crashContent(rng *rand.Rand) content {
	data := n.synced.clone()
	end := n.shortest // end of the bytes that may have been overwritten
	// What is written after a truncation goes to other blocks, so it does not show if the
	// truncation is undone.
	if undone := n.shortest < data.size && rng.IntN(2) == 0; !undone {
		end = grown(rng, n.shortest, n.data.size)
		data.resize(n.shortest)
		data.resize(end)
	}
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) {
		version := n.data.pages[i]
		if earlier := n.dirty[i]; earlier != nil && rng.IntN(4) == 0 {
			version = earlier
		}
		if version == nil {
			version = new(page)
		}
		from, to := torn(rng, 0, int(max(0, min(PageSize, end-i*PageSize))))
		data.write(version[from:to], i*PageSize+int64(from))
	}
	return data
}

// grown picks the size of a file that was growing: the old one, the new one, or that of some whole
// pages between them.
func grown(rng *rand.Rand, from, to int64) int64 {
	if from == to {
		return to
	}
	switch rng.IntN(4) {
	case 0:
		return from
	case 1:
		return max(from, (from+rng.Int64N(to-from))/PageSize*PageSize)
	default:
		return to
	}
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
