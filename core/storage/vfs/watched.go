package vfs

import (
	"container/list"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxOperations bounds the operations in progress. Each blocks a thread while the disk hangs,
	// and Go ends a process that has 10,000 threads.
	maxOperations = 512
	// slowestTransfer is the throughput below which a large read, write or sync counts as stalled,
	// in bytes per second.
	slowestTransfer = 16 << 20
)

// Watched is an FS that measures how long operations have been unfinished. It never interrupts one,
// so it does not change what is durable.
type Watched struct {
	fs    FS
	slots chan struct{}

	mu       sync.Mutex
	running  list.List // the time.Time at which each operation would finish at slowestTransfer
	syncs    int64
	syncTime time.Duration
}

// Watch returns a Watched that passes all operations to fs.
func Watch(fs FS) *Watched { return &Watched{fs: fs, slots: make(chan struct{}, maxOperations)} }

// Stall returns the age of the oldest unfinished operation, less the time that its size accounts
// for. It does not block.
func (w *Watched) Stall() (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for e := w.running.Front(); e != nil; e = e.Next() {
		longest = max(longest, now.Sub(e.Value.(time.Time)))
	}
	return longest
}

// Syncs returns the number of finished file syncs, and their total duration as Stall counts it. It
// does not block.
func (w *Watched) Syncs() (count int64, total time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.syncs, w.syncTime
}

func (w *Watched) begin(bytes int64) *list.Element {
	w.slots <- struct{}{}
	due := time.Now().Add(time.Duration(float64(bytes) / slowestTransfer * float64(time.Second)))
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.running.PushBack(due)
}

func (w *Watched) end(operation *list.Element) {
	w.mu.Lock()
	w.running.Remove(operation)
	w.mu.Unlock()
	<-w.slots
}

func (w *Watched) open(open func(string) (File, error), name string) (File, error) {
	defer w.end(w.begin(0))
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return &watchedFile{file: f, w: w}, nil
}

// Create implements FS.
func (w *Watched) Create(name string) (File, error) { return w.open(w.fs.Create, name) }

// Open implements FS.
func (w *Watched) Open(name string) (File, error) { return w.open(w.fs.Open, name) }

// OpenReadWrite implements FS.
func (w *Watched) OpenReadWrite(name string) (File, error) { return w.open(w.fs.OpenReadWrite, name) }

// Remove implements FS.
func (w *Watched) Remove(name string) error {
	defer w.end(w.begin(0))
	return w.fs.Remove(name)
}

// Rename implements FS.
func (w *Watched) Rename(from, to string) error {
	defer w.end(w.begin(0))
	return w.fs.Rename(from, to)
}

// MkdirAll implements FS.
func (w *Watched) MkdirAll(dir string) error {
	defer w.end(w.begin(0))
	return w.fs.MkdirAll(dir)
}

// List implements FS.
func (w *Watched) List(dir string) ([]string, error) {
	defer w.end(w.begin(0))
	return w.fs.List(dir)
}

// Stat implements FS.
func (w *Watched) Stat(name string) (int64, error) {
	defer w.end(w.begin(0))
	return w.fs.Stat(name)
}

// Age implements FS.
func (w *Watched) Age(name string) (time.Duration, error) {
	defer w.end(w.begin(0))
	return w.fs.Age(name)
}

// Identify implements FS.
func (w *Watched) Identify(name string) (string, error) {
	defer w.end(w.begin(0))
	return w.fs.Identify(name)
}

// Mount implements FS.
func (w *Watched) Mount(dir string) (string, error) {
	defer w.end(w.begin(0))
	return w.fs.Mount(dir)
}

// Free implements FS.
func (w *Watched) Free(dir string) (int64, error) {
	defer w.end(w.begin(0))
	return w.fs.Free(dir)
}

// SyncDir implements FS.
func (w *Watched) SyncDir(dir string) error {
	defer w.end(w.begin(0))
	return w.fs.SyncDir(dir)
}

// Lock implements FS.
func (w *Watched) Lock(name string) (io.Closer, error) {
	defer w.end(w.begin(0))
	return w.fs.Lock(name)
}

// watchedFile is a file of a Watched.
type watchedFile struct {
	file     File
	w        *Watched
	unsynced atomic.Int64 // bytes
}

// ReadAt implements File.
func (f *watchedFile) ReadAt(p []byte, at int64) (int, error) {
	defer f.w.end(f.w.begin(int64(len(p))))
	return f.file.ReadAt(p, at)
}

// WriteAt implements File.
func (f *watchedFile) WriteAt(p []byte, at int64) (int, error) {
	defer f.w.end(f.w.begin(int64(len(p))))
	f.unsynced.Add(int64(len(p)))
	return f.file.WriteAt(p, at)
}

// WriteUncached implements File.
func (f *watchedFile) WriteUncached(p []byte, at int64) (int, error) {
	defer f.w.end(f.w.begin(int64(len(p))))
	return f.file.WriteUncached(p, at)
}

// Allocate implements File.
func (f *watchedFile) Allocate(size int64) error {
	defer f.w.end(f.w.begin(0))
	return f.file.Allocate(size)
}

// Sync implements File.
func (f *watchedFile) Sync() error {
	operation := f.w.begin(f.unsynced.Swap(0))
	defer f.w.end(operation)
	err := f.file.Sync()
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	f.w.syncs++
	f.w.syncTime += max(0, time.Since(operation.Value.(time.Time)))
	return err
}

// Truncate implements File.
func (f *watchedFile) Truncate(size int64) error {
	defer f.w.end(f.w.begin(0))
	return f.file.Truncate(size)
}

// Size implements File.
func (f *watchedFile) Size() (int64, error) {
	defer f.w.end(f.w.begin(0))
	return f.file.Size()
}

// Unlinked implements File.
func (f *watchedFile) Unlinked() bool {
	defer f.w.end(f.w.begin(0))
	return f.file.Unlinked()
}

// Exclusive implements File.
func (f *watchedFile) Exclusive() bool {
	defer f.w.end(f.w.begin(0))
	return f.file.Exclusive()
}

// Close implements File.
func (f *watchedFile) Close() error {
	defer f.w.end(f.w.begin(0))
	return f.file.Close()
}
