package vfs

import (
	"container/list"
	"sync"
)

// Handles is an LRU cache of open files, so that reading a range of a cached file takes one system
// call. An evicted file is closed only after its last reader is done. It is safe for concurrent
// use.
type Handles struct {
	fs  FS
	max int

	mu    sync.Mutex
	byKey map[string]*list.Element // element values are *handle
	order *list.List               // most recent first
	// epoch is incremented by Forget and Close; a file opened concurrently is not cached.
	epoch uint64
}

type handle struct {
	name string
	file File
	// refs counts readers, and the cache itself as one. Guarded by Handles.mu.
	refs int
}

// NewHandles returns a cache that keeps at most max files open.
func NewHandles(fsys FS, max int) *Handles {
	return &Handles{fs: fsys, max: max, byKey: make(map[string]*list.Element), order: list.New()}
}

// Use calls read with a file that is open for reading, and returns its error or that of opening the
// file.
func (h *Handles) Use(name string, read func(File) error) error {
	used, err := h.acquire(name)
	if err != nil {
		return err
	}
	defer h.release(used)
	return read(used.file)
}

// Len returns the number of files that are kept open.
func (h *Handles) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.order.Len()
}

// acquire returns an open file; the caller releases it.
func (h *Handles) acquire(name string) (*handle, error) {
	kept, epoch := h.lookup(name)
	if kept != nil {
		return kept, nil
	}
	file, err := h.fs.Open(name)
	if err != nil {
		return nil, err
	}
	opened := &handle{name: name, file: file, refs: 1}
	h.keep(opened, epoch)
	return opened, nil
}

func (h *Handles) lookup(name string) (*handle, uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e, ok := h.byKey[name]
	if !ok {
		return nil, h.epoch
	}
	h.order.MoveToFront(e)
	kept := e.Value.(*handle)
	kept.refs++
	return kept, h.epoch
}

// keep caches a file that was opened at epoch, unless another reader was
// faster or the file may have been replaced since.
func (h *Handles) keep(opened *handle, epoch uint64) {
	h.mu.Lock()
	if _, ok := h.byKey[opened.name]; ok || epoch != h.epoch {
		h.mu.Unlock()
		return
	}
	opened.refs++
	h.byKey[opened.name] = h.order.PushFront(opened)
	var idle *handle
	if h.order.Len() > h.max {
		idle = h.evict(h.order.Back())
	}
	h.mu.Unlock()
	closeIdle(idle)
}

func (h *Handles) release(used *handle) {
	h.mu.Lock()
	idle := h.unref(used)
	h.mu.Unlock()
	closeIdle(idle)
}

// Forget drops a file that was replaced or removed, or that cannot be read.
func (h *Handles) Forget(name string) {
	h.mu.Lock()
	h.epoch++
	var idle *handle
	if e, ok := h.byKey[name]; ok {
		idle = h.evict(e)
	}
	h.mu.Unlock()
	closeIdle(idle)
}

// Close closes all files, each when its last reader is done.
func (h *Handles) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.epoch++
	for h.order.Len() > 0 {
		closeIdle(h.evict(h.order.Back()))
	}
}

// evict removes a handle from the cache, and returns it if it is unused. The caller holds h.mu.
func (h *Handles) evict(e *list.Element) *handle {
	out := h.order.Remove(e).(*handle)
	delete(h.byKey, out.name)
	return h.unref(out)
}

// unref drops a reference, and returns the handle if that was the last one. The caller holds h.mu.
func (h *Handles) unref(used *handle) *handle {
	used.refs--
	if used.refs > 0 {
		return nil
	}
	return used
}

// closeIdle ignores the error of Close, because the file was only read.
func closeIdle(idle *handle) {
	if idle != nil {
		idle.file.Close()
	}
}
