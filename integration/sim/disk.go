package sim

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// volumeBytes is the size that every disk reports.
const volumeBytes = 16 << 30

// disk is the file system of one process. It adds the time that a sync takes, and a trap
// that fires between two operations.
type disk struct {
	*faultfs.FS
	latency func() time.Duration // draws the usual time of a sync
	stall   atomic.Int64         // nanoseconds that a sync takes on top of that

	wrote  func(segment string, data []byte) // called before each write
	synced func(segment string)

	mu   sync.Mutex
	trap *trap
}

// journalWatch is told what happens to the journals of running servers. It must not call a Server's methods that lock.
type journalWatch interface {
	wrote(s *Server, segment string, data []byte)
	synced(s *Server, segment string)
	ended(s *Server, left *faultfs.FS)
	replaced(s *Server) // its disk
}

// trap fires after an operation that changes the disk.
type trap struct {
	aim  func(file string, data []byte) bool // selects the write from which to count; nil: count at once
	skip int                                 // operations that pass
	fire func(op faultfs.Op, file string)
}

func newDisk(files *faultfs.FS, latency func() time.Duration) *disk {
	d := &disk{FS: files, latency: latency, wrote: func(string, []byte) {}, synced: func(string) {}}
	files.Observe(d.changed)
	return d
}

// setTrap replaces the trap; nil removes it.
func (d *disk) setTrap(t *trap) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trap = t
}

func (d *disk) changed(op faultfs.Op, file string) {
	d.mu.Lock()
	t := d.trap
	if t == nil || t.aim != nil {
		d.mu.Unlock()
		return
	}
	t.skip--
	due := t.skip == -1
	d.mu.Unlock()
	if due {
		t.fire(op, file)
	}
}

// Volume implements server.Disk.
func (*disk) Volume(string) (int64, error) { return volumeBytes, nil }

// Free implements vfs.FS.
func (d *disk) Free(dir string) (int64, error) {
	free, err := d.FS.Free(dir)
	return min(free, volumeBytes), err
}

// Lock implements vfs.FS. Unlike faultfs it leaves a file, as the real one does: the journal of
// a node without replicas may have no other.
func (d *disk) Lock(name string) (io.Closer, error) {
	f, err := d.FS.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = d.FS.Create(name)
	}
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return nil, err
	}
	return d.FS.Lock(name)
}

// Create implements vfs.FS.
func (d *disk) Create(name string) (vfs.File, error) { return d.open(d.FS.Create, name) }

// OpenReadWrite implements vfs.FS.
func (d *disk) OpenReadWrite(name string) (vfs.File, error) { return d.open(d.FS.OpenReadWrite, name) }

func (d *disk) open(open func(string) (vfs.File, error), name string) (vfs.File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return file{f, d, name}, nil
}

type file struct {
	vfs.File
	disk *disk
	name string
}

// WriteAt implements vfs.File.
func (f file) WriteAt(p []byte, offset int64) (int, error) {
	f.disk.mu.Lock()
	if t := f.disk.trap; t != nil && t.aim != nil && t.aim(f.name, p) {
		t.aim = nil
	}
	f.disk.mu.Unlock()
	if isSegment(f.name) {
		f.disk.wrote(f.name, p)
	}
	return f.File.WriteAt(p, offset)
}

// Sync implements vfs.File. Only the journal's segments take time: small files are replaced
// under mutexes, and a goroutine that waits for a mutex stops the clock.
func (f file) Sync() error {
	if isSegment(f.name) {
		time.Sleep(f.disk.latency() + time.Duration(f.disk.stall.Load()))
	}
	err := f.File.Sync()
	if err == nil {
		f.disk.synced(f.name)
	}
	return err
}

func isSegment(name string) bool { return strings.HasSuffix(name, ".seg") }
