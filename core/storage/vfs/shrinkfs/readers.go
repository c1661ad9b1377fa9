package shrinkfs

import (
	"path/filepath"
	"slices"

	"ursula/core/storage/vfs"
)

// file is a file that is open, or being opened. It is registered first, so that a removal cannot
// miss a reader.
type file struct {
	vfs.File
	fs    *FS
	names []string // all that it has had; guarded by fs.mu
}

// Create implements vfs.FS.
func (s *FS) Create(name string) (vfs.File, error) { return s.openWith(s.FS.Create, name) }

// Open implements vfs.FS.
func (s *FS) Open(name string) (vfs.File, error) { return s.openWith(s.FS.Open, name) }

// OpenReadWrite implements vfs.FS.
func (s *FS) OpenReadWrite(name string) (vfs.File, error) {
	return s.openWith(s.FS.OpenReadWrite, name)
}

func (s *FS) openWith(open func(string) (vfs.File, error), name string) (_ vfs.File, err error) {
	f := s.register(name)
	f.File, err = open(name)
	if err != nil {
		f.unregister()
		return nil, err
	}
	return f, nil
}

// Rename implements vfs.FS.
func (s *FS) Rename(from, to string) error {
	defer s.register(to).unregister() // until the readers have the new name
	err := s.FS.Rename(from, to)
	from, to = filepath.Clean(from), filepath.Clean(to)
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := range s.open {
		if slices.Contains(f.names, from) && !slices.Contains(f.names, to) {
			f.names = append(f.names, to)
		}
	}
	return err
}

func (s *FS) register(name string) *file {
	f := &file{fs: s, names: []string{filepath.Clean(name)}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[f] = struct{}{}
	return f
}

func (f *file) unregister() {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	delete(f.fs.open, f)
}

// Close implements vfs.File.
func (f *file) Close() error {
	defer f.unregister()
	return f.File.Close()
}

// isOpen reports whether a file that has had the name is open. The caller holds s.mu.
func (s *FS) isOpen(name string) bool {
	for f := range s.open {
		if slices.Contains(f.names, name) {
			return true
		}
	}
	return false
}
