package blockcache

import (
	"container/list"
	"context"
	"io"
	"path"

	"ursula/core/base/ask"
	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

const (
	fileName = "blocks"

	// slotBytes is chunkBytes, rounded up to whole pages.
	slotBytes = (chunkBytes + pageBytes - 1) / pageBytes * pageBytes
	pageBytes = 4096 // page size of the kernel's page cache
)

// disk is a file of fixed-size slots, each holding a chunk. No later process reads the file, so it
// needs no crash recovery.
type disk struct {
	options Options
	file    vfs.File
	reads   *ask.Disk
	// writing is held from the choice of a slot until its chunk is written, and by Clear. It is
	// acquired before Cache.mu.
	writing iolock.Mutex

	// The rest is guarded by Cache.mu.
	queue     *list.List // *window values waiting to be written
	saving    bool       // a goroutine is writing the queue
	slots     map[chunk]*slot
	lru       slru[*slot]
	allocated int64   // number of slots in the file
	free      []int64 // numbers of the unused slots
}

// slot locates a chunk in the file.
type slot struct {
	at     chunk
	number int64
	length int64 // less than chunkBytes at the end of the object
	read   int64 // highest offset read so far
	lru    *slruEntry[*slot]
}

func (s *slot) checkEOF(offset int64) error {
	if offset >= s.length {
		return io.EOF
	}
	return nil
}

func newDisk(o Options, file vfs.File) *disk {
	return &disk{
		options: o, file: file, reads: ask.NewDisk(ask.HedgeDelay), queue: list.New(),
		slots: make(map[chunk]*slot), lru: newSLRU[*slot](o.Disk / slotBytes),
	}
}

func wholePages(bytes int) int { return (bytes + pageBytes - 1) / pageBytes * pageBytes }

// find returns the slot of a chunk, nil if there is none or the disk hangs.
func (d *disk) find(at chunk) *slot {
	if d == nil || d.reads.Hung() {
		return nil
	}
	return d.slots[at]
}

func (d *disk) forget(at chunk) {
	if d != nil && d.slots[at] != nil {
		d.drop(d.slots[at])
	}
}

// allocate returns the number of a free slot, evicting a chunk if necessary.
func (d *disk) allocate(grow bool) (number int64, ok bool) {
	if len(d.free) == 0 && grow && d.allocated < d.lru.budget {
		d.allocated++
		return d.allocated - 1, true
	}
	if len(d.free) == 0 {
		old, ok := d.lru.victim(func(*slot) bool { return true })
		if !ok {
			return 0, false
		}
		d.drop(old)
	}
	number = d.free[len(d.free)-1]
	d.free = d.free[:len(d.free)-1]
	return number, true
}

func (d *disk) add(s *slot) {
	d.forget(s.at) // it was loaded again while the disk hung
	s.lru = d.lru.add(s, 1)
	d.slots[s.at] = s
}

// promote records that a chunk was read again, from disk or memory.
func (d *disk) promote(s *slot) {
	if s != nil {
		d.lru.promote(s.lru)
	}
}

func (d *disk) drop(s *slot) {
	d.lru.remove(s.lru)
	delete(d.slots, s.at)
	d.free = append(d.free, s.number)
}

// mayGrow reports whether the file can grow by a window and still leave Options.KeepFree.
func (d *disk) mayGrow() bool {
	free, err := d.options.FS.Free(d.options.Dir)
	return err == nil && free >= d.options.KeepFree+maxWindow*slotBytes
}

// remove deletes the file. If that fails, the next Open truncates it.
func (d *disk) remove() {
	d.file.Close()
	d.options.FS.Remove(path.Join(d.options.Dir, fileName))
}

// enqueue schedules a window to be written to the disk, unless it is evicted first.
func (d *disk) enqueue(w *window) {
	if d != nil {
		w.unsaved = d.queue.PushBack(w)
	}
}

func (d *disk) dequeue(w *window) {
	if w.unsaved != nil {
		d.queue.Remove(w.unsaved)
		w.unsaved = nil
	}
}

// save writes the queued windows to the disk, unless another goroutine is doing so. A slow disk
// blocks no reader: windows that are evicted in the meantime are not written.
func (c *Cache) save() {
	if !c.beginSaving() {
		return
	}
	for w := c.nextUnsaved(); w != nil; w = c.nextUnsaved() {
		c.saveWindow(w)
		c.unpin(w, 0, 0)
	}
}

func (c *Cache) beginSaving() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disk == nil || c.disk.saving {
		return false
	}
	c.disk.saving = true
	return true
}

// nextUnsaved dequeues and pins a window; the caller must unpin it. If there is none, it clears
// disk.saving and returns nil.
func (c *Cache) nextUnsaved() *window {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.disk.queue.Front()
	if e == nil || c.closed {
		c.disk.saving = false
		return nil
	}
	w := e.Value.(*window)
	c.disk.dequeue(w)
	w.readers++
	return w
}

func (c *Cache) saveWindow(w *window) {
	grow := c.disk.mayGrow()
	job := c.disk.options.Pacer.Begin(pacer.Cache, int64(len(w.data)), nil)
	defer job.End()
	for n := range w.chunks {
		data := w.data[n*chunkBytes:]
		if !c.saveChunk(w, w.first.plus(n), data[:min(len(data), chunkBytes)], grow) {
			return
		}
		if c.disk.options.Pacer.Active() {
			// Without this, the kernel writes many chunks at once, and appends wait.
			c.failed(c.disk.file.Sync())
			job.Wrote(chunkBytes)
		}
	}
}

// saveChunk writes a chunk to the disk, and reports whether to continue with the next one.
func (c *Cache) saveChunk(w *window, at chunk, data []byte, grow bool) bool {
	c.disk.writing.Lock()
	defer c.disk.writing.Unlock()
	number, ok := c.slotFor(w, grow)
	if !ok {
		return false
	}
	_, err := c.disk.file.WriteAt(data[:wholePages(len(data))], number*slotBytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || !c.linked(w) {
		c.disk.free = append(c.disk.free, number)
		c.failed(err)
		return false
	}
	c.disk.add(&slot{at: at, number: number, length: int64(len(data))})
	return true
}

func (c *Cache) slotFor(w *window, grow bool) (number int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.linked(w) {
		return 0, false
	}
	return c.disk.allocate(grow)
}

func (c *Cache) failed(err error) {
	if err != nil {
		c.count.DiskFailures.Add(1)
	}
}

// readSlot reads up to the end of a slot. It returns 0 if the chunk was evicted, or if the disk
// fails or times out.
func (c *Cache) readSlot(s *slot, dst []byte, offset int64) int {
	dst = dst[:min(int64(len(dst)), s.length-offset)]
	// Even a canceled read waits for the timeout, which is how later reads learn that the disk
	// hangs.
	n, err := c.disk.reads.ReadAt(context.Background(), dst, s.number*slotBytes+offset, c.disk.file.ReadAt)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disk.slots[s.at] != s {
		return 0 // the slot may have been reused during the read
	}
	if n < len(dst) {
		c.disk.drop(s)
		c.failed(err)
		return 0
	}
	if offset < s.read {
		c.disk.promote(s)
	}
	s.read = max(s.read, offset+int64(n))
	c.count.Disk.add(n)
	return n
}

// slru is a segmented LRU list. Entries start in the probation segment, which is evicted first, and
// move to the protected segment when they are read again. That segment is limited to four fifths of
// the budget; its least recently used entries overflow into probation.
type slru[T any] struct {
	probation, protected *list.List // lists of *slruEntry[T], most recent first
	budget               int64
	protectedSize        int64
}

type slruEntry[T any] struct {
	entry     T
	size      int64
	element   *list.Element
	protected bool
}

func newSLRU[T any](budget int64) slru[T] {
	return slru[T]{probation: list.New(), protected: list.New(), budget: budget}
}

func (o *slru[T]) add(entry T, size int64) *slruEntry[T] {
	p := &slruEntry[T]{entry: entry, size: size}
	p.element = o.probation.PushFront(p)
	return p
}

// promote records that an entry was read again.
func (o *slru[T]) promote(p *slruEntry[T]) {
	if p.protected {
		o.protected.MoveToFront(p.element)
		return
	}
	o.probation.Remove(p.element)
	p.element, p.protected = o.protected.PushFront(p), true
	o.protectedSize += p.size
	for o.protectedSize > o.budget/5*4 {
		o.demote(o.protected.Back().Value.(*slruEntry[T]))
	}
}

func (o *slru[T]) demote(p *slruEntry[T]) {
	o.remove(p)
	p.element, p.protected = o.probation.PushFront(p), false
}

func (o *slru[T]) remove(p *slruEntry[T]) {
	if !p.protected {
		o.probation.Remove(p.element)
		return
	}
	o.protected.Remove(p.element)
	o.protectedSize -= p.size
}

// victim returns the next entry to evict, among those for which may returns true.
func (o *slru[T]) victim(may func(T) bool) (entry T, ok bool) {
	for _, l := range []*list.List{o.probation, o.protected} {
		for e := l.Back(); e != nil; e = e.Prev() {
			if p := e.Value.(*slruEntry[T]); may(p.entry) {
				return p.entry, true
			}
		}
	}
	return entry, false
}
