package faultfs

import (
	"bytes"
	"maps"
	"slices"
	"time"
)

// node is an inode: a directory, or a file's content in the cache and on the disk.
type node struct {
	dir *directory // nil for a file
	id  uint64     // random; see FS.Identify

	data, synced content
	shortest     int64 // the least size since the last successful sync
	// dirty has the pages written since the last sync, successful or not. The value is the version
	// before the last, if the page was written twice.
	dirty       map[int64]*page
	holes       map[int64]bool // pages within the size that take no space
	failedSyncs int
	changed     time.Time

	unlinked bool
	opened   int
	lockedBy *File

	clone *node // the node's copy, during KillClone
}

// space returns the bytes that the file takes on the disk.
func (n *node) space() int64 {
	if n.unlinked && n.opened == 0 {
		return 0
	}
	return int64(len(n.data.pages)-len(n.holes)) * PageSize
}

// fits returns how many bytes of a range can be written with the given free space.
func (n *node) fits(off, length, free int64) int64 {
	for i := off / PageSize; i*PageSize < off+length; i++ {
		if i < int64(len(n.data.pages)) && !n.holes[i] {
			continue
		}
		free -= PageSize
		if free < 0 {
			return max(i*PageSize-off, 0)
		}
	}
	return length
}

// allocate gives a range its space, and extends the file to its end.
func (n *node) allocate(off, length int64) {
	if length == 0 {
		return
	}
	if off > n.data.size {
		n.truncate(off)
	}
	n.data.resize(max(off+length, n.data.size))
	for i := off / PageSize; i < pagesOf(off+length); i++ {
		delete(n.holes, i)
	}
	n.changed = time.Now()
}

// write puts p at off and marks the pages that it touches.
func (n *node) write(p []byte, off int64) {
	if len(p) == 0 {
		return
	}
	n.allocate(off, int64(len(p)))
	if n.dirty == nil {
		n.dirty = make(map[int64]*page)
	}
	for i := off / PageSize; i < pagesOf(off+int64(len(p))); i++ {
		if _, again := n.dirty[i]; again {
			n.dirty[i] = n.data.pages[i]
		} else {
			n.dirty[i] = nil
		}
	}
	n.data.write(p, off)
}

func (n *node) truncate(size int64) {
	pages := pagesOf(size)
	maps.DeleteFunc(n.holes, func(i int64, _ bool) bool { return i >= pages })
	maps.DeleteFunc(n.dirty, func(i int64, _ *page) bool { return i >= pages })
	if n.dirty[size/PageSize] != nil {
		n.dirty[size/PageSize] = nil // the saved version has bytes beyond the new end
	}
	for i := int64(len(n.data.pages)); i < pages; i++ {
		if n.holes == nil {
			n.holes = make(map[int64]bool)
		}
		n.holes[i] = true
	}
	n.data.resize(size)
	n.shortest, n.changed = min(n.shortest, size), time.Now()
}

// writeBack applies the size and the dirty pages to disk. Skipping clean pages keeps long workloads
// linear.
func (n *node) writeBack(disk *content) {
	disk.resize(n.shortest)
	disk.resize(n.data.size)
	for i := range n.dirty {
		disk.pages[i] = n.data.pages[i]
	}
}

func (n *node) sync() {
	if n.dir != nil {
		n.dir.sync()
	}
	n.writeBack(&n.synced)
	n.dirty, n.shortest = nil, n.data.size
}

// failSync writes the first bytes of the dirty pages, and marks all of them clean.
func (n *node) failSync(written int64) {
	dirty := slices.Sorted(maps.Keys(n.dirty))
	n.dirty = nil
	n.failedSyncs++
	if written == 0 {
		return
	}
	n.sync() // the size
	for _, i := range dirty {
		part := make([]byte, min(written, PageSize))
		n.synced.write(part[:n.data.read(part, i*PageSize)], i*PageSize)
		written -= int64(len(part))
	}
}

// evict replaces the clean pages with what the disk has.
func (n *node) evict() {
	disk := n.synced.clone()
	n.writeBack(&disk)
	n.data = disk
}

type page = [PageSize]byte

func pagesOf(size int64) int64 { return (size + PageSize - 1) / PageSize }

// content is the bytes of a file. Its pages never change, so copies share them. A nil page
// and everything beyond size are zeros.
type content struct {
	pages []*page
	size  int64
}

func (c content) clone() content { return content{slices.Clone(c.pages), c.size} }

// read fills p from off, which is inside the content, and returns the number of bytes.
func (c content) read(p []byte, off int64) int {
	p = p[:min(int64(len(p)), c.size-off)]
	for rest := p; len(rest) > 0; {
		n := min(len(rest), int(PageSize-off%PageSize))
		if from := c.pages[off/PageSize]; from != nil {
			copy(rest, from[off%PageSize:])
		} else {
			clear(rest[:n])
		}
		rest, off = rest[n:], off+int64(n)
	}
	return len(p)
}

// write puts p at off. It must end inside the last page.
func (c content) write(p []byte, off int64) {
	for len(p) > 0 {
		n := min(len(p), int(PageSize-off%PageSize))
		if old := c.pages[off/PageSize]; old != nil || bytes.Count(p[:n], []byte{0}) < n {
			next := new(page)
			if old != nil {
				*next = *old
			}
			copy(next[off%PageSize:], p)
			c.pages[off/PageSize] = next
		}
		p, off = p[n:], off+int64(n)
	}
}

// resize truncates the content or extends it with zeros.
func (c *content) resize(size int64) {
	count := int(pagesOf(size))
	c.pages = append(c.pages[:min(count, len(c.pages))], make([]*page, max(count-len(c.pages), 0))...)
	if size < c.size {
		c.write(make([]byte, pagesOf(size)*PageSize-size), size)
	}
	c.size = size
}
