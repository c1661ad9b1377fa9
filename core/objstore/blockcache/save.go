package blockcache

// enqueue has a window written to the disk, unless it has to leave before.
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

// save writes to the disk what was loaded, unless another goroutine does. A slow disk holds
// nobody up: windows that it has no time for are not written.
func (c *Cache) save() {
	if !c.beginSaving() {
		return
	}
	for w := c.nextUnsaved(); w != nil; w = c.nextUnsaved() {
		c.saveWindow(w)
		c.leave(w, 0, 0)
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

// nextUnsaved returns a window, which stays in memory until the caller leaves it, or ends
// the saving.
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
	for n := range w.chunks {
		data := w.data[n*chunkBytes:]
		if !c.saveChunk(w, w.first.plus(n), data[:min(len(data), chunkBytes)], grow) {
			return
		}
	}
}

// saveChunk reports whether it makes sense to go on with the next chunk.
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
	return c.disk.take(grow)
}

func (c *Cache) failed(err error) {
	if err != nil {
		c.count.diskFailures.Add(1)
	}
}

// load reads from a slot as far as it goes. It returns 0 if the chunk is there no more.
func (c *Cache) load(s *slot, dst []byte, offset int64) int {
	dst = dst[:min(int64(len(dst)), s.length-offset)]
	n, err := c.disk.file.ReadAt(dst, s.number*slotBytes+offset)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disk.slots[s.at] != s {
		return 0 // another chunk may have come into the slot meanwhile
	}
	if n < len(dst) {
		c.disk.drop(s)
		c.failed(err)
		return 0
	}
	if offset < s.read {
		c.disk.use(s)
	}
	s.read = max(s.read, offset+int64(n))
	c.count.disk.add(n)
	return n
}
