// Package shrinkfs frees large removed files gradually.
//
// Removing a file frees all its blocks and cached pages at once, and a file system mounted with
// "discard" trims them at once too. Appends wait meanwhile. So FS.Remove unlinks the file but keeps
// it open, and a paced job truncates it piece by piece.
//
// Invariants:
//   - A file shrinks only after its removal is durable, so a crash never leaves a short file under
//     its name.
//   - A file shrinks only while no other file of this FS is open under its name, and only if it has
//     no other hard link.
//   - A file that another process may have open, such as one that copies a store, never shrinks.
//   - The space of removed files counts as free, and is freed at once when the disk has little
//     else.
package shrinkfs

import (
	"path/filepath"
	"slices"
	"sync"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/base/iolock"
	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

const (
	// maxRemoved bounds the descriptors of removed files. Further files are freed at once.
	maxRemoved = 32
	// stepPieces is how many of the pacer's pieces one truncation frees. It costs about as much as
	// writing one.
	stepPieces = 4
	// marginPieces is the free space below which no removed file is kept, beyond the size of those
	// files.
	marginPieces = 1024
	// readerPoll is the pause while every removed file has a reader.
	readerPoll = 100 * time.Millisecond
)

// FS is a vfs.FS that frees large removed files gradually.
type FS struct {
	vfs.FS
	pacer    *pacer.Pacer
	stepping iolock.Mutex // held while a removed file is truncated or closed

	mu      sync.Mutex
	open    map[*file]struct{}
	removed []*removed // oldest first
	running bool       // shrink's goroutine has been started
}

// removed is an unlinked file that is still open.
type removed struct {
	file    vfs.File
	name    string
	size    int64 // guarded by FS.mu
	durable bool  // the removal has been synced; guarded by FS.stepping
}

// New returns an FS over files. It needs no Close: its goroutine ends with the last removed file.
func New(files vfs.FS, p *pacer.Pacer) *FS {
	return &FS{FS: files, pacer: p, open: make(map[*file]struct{})}
}

// Remove implements vfs.FS.
func (s *FS) Remove(name string) error {
	r := s.keep(name)
	err := s.FS.Remove(name)
	if r != nil && (err != nil || !r.file.Unlinked() || !s.enqueue(r)) {
		_ = r.file.Close() // nothing was written
	}
	return err
}

// keep opens a file that is about to be removed. It returns nil if the file is to be freed at once.
func (s *FS) keep(name string) *removed {
	if !s.pacer.Active() {
		return nil
	}
	size, err := s.FS.Stat(name)
	if err != nil || size <= stepPieces*s.pacer.Piece() {
		return nil
	}
	f, err := s.FS.OpenReadWrite(name)
	if err != nil {
		return nil
	}
	return &removed{file: f, name: filepath.Clean(name), size: size}
}

func (s *FS) enqueue(r *removed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.removed) == maxRemoved {
		return false
	}
	s.removed = append(s.removed, r)
	if !s.running {
		s.running = true
		go s.shrink()
	}
	return true
}

// Free implements vfs.FS. It counts removed files as free, so that they change no decision.
func (s *FS) Free(dir string) (int64, error) {
	_, held := s.unread()
	free, err := s.FS.Free(dir)
	if err != nil || held == 0 {
		return free, err
	}
	if free >= held+marginPieces*s.pacer.Piece() {
		return free + held, nil
	}
	s.FreeRemoved()
	return s.FS.Free(dir)
}

// FreeRemoved frees all removed files now. One that is still being read is freed when its last
// reader closes it.
func (s *FS) FreeRemoved() {
	s.stepping.Lock()
	defer s.stepping.Unlock()
	s.mu.Lock()
	all := s.removed
	s.removed = nil
	s.mu.Unlock()
	for _, r := range all {
		_ = r.file.Close() // its content is of no use
	}
}

// unread returns the oldest removed file without a reader, or nil, and the size of all such files.
func (s *FS) unread() (oldest *removed, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range slices.Backward(s.removed) {
		if !s.isOpen(r.name) {
			oldest, bytes = r, bytes+r.size
		}
	}
	return oldest, bytes
}

// shrink frees the removed files until none is left.
func (s *FS) shrink() {
	defer s.pacer.SetBacklog(pacer.Deletion, 0)
	for s.keepRunning() {
		switch r, _ := s.unread(); {
		case !s.pacer.Active():
			s.FreeRemoved()
		case r == nil:
			time.Sleep(readerPoll)
		default:
			s.shrinkFile(r)
		}
	}
}

func (s *FS) keepRunning() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = len(s.removed) > 0
	return s.running
}

func (s *FS) shrinkFile(r *removed) {
	s.mu.Lock()
	size := r.size
	s.mu.Unlock()
	job := s.pacer.Begin(pacer.Deletion, size, s.fullness)
	defer job.End()
	for s.pacer.Active() && s.step(r) {
		_, held := s.unread()
		s.pacer.SetBacklog(pacer.Deletion, held)
		job.Wrote(s.pacer.Piece())
		_, _ = s.Free(filepath.Dir(r.name)) // frees everything if the disk has become full
	}
}

// fullness is the urgency of shrinking: it reaches 1 when half of maxRemoved files wait.
func (s *FS) fullness() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return 2 * float64(len(s.removed)-1) / maxRemoved
}

// step frees the end of a file, and reports whether something is left. After an error, or if the
// file is open elsewhere, it closes the file, which frees the rest at once when the last reader is
// done.
func (s *FS) step(r *removed) (more bool) {
	s.stepping.Lock()
	defer s.stepping.Unlock()
	s.mu.Lock()
	kept, size := slices.Contains(s.removed, r), r.size
	s.mu.Unlock()
	if !kept {
		return false
	}
	step := stepPieces * s.pacer.Piece()
	size = (size - 1) / step * step
	r.durable = r.durable || s.FS.SyncDir(filepath.Dir(r.name)) == nil
	// Without the sync, the file system would collect the freed blocks until its next commit.
	more = size > 0 && r.durable && r.file.Exclusive() && r.file.Truncate(size) == nil && r.file.Sync() == nil
	if more {
		invariants.Mark("shrinkfs: a removed file is freed in part")
	} else {
		_ = r.file.Close() // its content is of no use
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.size = size
	if !more {
		s.removed = slices.DeleteFunc(s.removed, func(other *removed) bool { return other == r })
	}
	return more
}
