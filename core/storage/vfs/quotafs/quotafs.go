// Package quotafs makes a directory look like a volume of its own, smaller than the one that holds
// it.
//
// It counts only the files below that directory. A file that is open can grow past the quota, so a
// writer of large files asks for the free space first.
package quotafs

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"ursula/core/base/iolock"
	"ursula/core/storage/vfs"
)

const (
	// pageSize is the unit in which files take space.
	pageSize = 4 << 10
	// Between scans of the directory, every change of the volume's free space is attributed to it.
	// It is scanned again when the free space has changed by 1/driftShare of the quota, and after
	// countEvery.
	driftShare = 64
	countEvery = time.Minute
)

// Disk is a file system that knows the size of its volumes. A size of 0 means that a volume has no
// limit.
type Disk interface {
	vfs.FS
	Volume(dir string) (bytes int64, err error)
}

// FS is a file system of which only one directory is used.
type FS struct {
	Disk
	dir   string
	quota int64

	mu      iolock.Mutex
	counted time.Time
	used    int64 // bytes used by the directory at the last count
	free    int64 // free bytes on the volume at the last count
}

// New limits a directory, which need not exist yet, to quota bytes.
func New(files Disk, dir string, quota int64) *FS { return &FS{Disk: files, dir: dir, quota: quota} }

// Volume returns the quota.
func (q *FS) Volume(string) (int64, error) { return q.quota, nil }

// Free implements vfs.FS.
func (q *FS) Free(dir string) (int64, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	free, err := q.Disk.Free(dir)
	if err != nil {
		return 0, err
	}
	if free == 0 {
		if size, err := q.Disk.Volume(dir); err == nil && size == 0 {
			// An unlimited volume reports no free space.
			return max(q.quota-Size(q.Disk, q.dir), 0), nil
		}
	}
	if max(free-q.free, q.free-free) > q.quota/driftShare || time.Since(q.counted) > countEvery {
		q.counted, q.used, q.free = time.Now(), Size(q.Disk, q.dir), free
	}
	return max(min(free, q.quota-q.used-(q.free-free)), 0), nil
}

// Create implements vfs.FS. It fails as on a full disk once the quota is used.
func (q *FS) Create(name string) (vfs.File, error) {
	if free, err := q.Free(q.dir); err == nil && free == 0 {
		return nil, &fs.PathError{Op: "create", Path: name, Err: q.errFull()}
	}
	return q.Disk.Create(name)
}

// errFull names the quota, because the volume may show much free space.
func (q *FS) errFull() error {
	return fmt.Errorf("%w: %s holds %d MiB, and its quota is %d MiB", syscall.ENOSPC, q.dir, Size(q.Disk, q.dir)>>20, q.quota>>20)
}

// Size returns the space that a file or a tree takes. What is removed meanwhile takes none.
func Size(files vfs.FS, name string) (total int64) {
	names, err := files.List(name)
	if err != nil {
		total, _ = files.Stat(name)
		return (total + pageSize - 1) / pageSize * pageSize
	}
	for _, each := range names {
		total += Size(files, filepath.Join(name, each))
	}
	return total
}
