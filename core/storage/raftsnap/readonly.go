package raftsnap

import (
	"errors"
	"io/fs"

	"ursula/core/storage/vfs"
)

// OpenReadOnly opens a store without creating or cleaning its directory. Only List and Open may
// be called. A missing directory is an empty store.
func OpenReadOnly(files vfs.FS, dir string) *Store {
	return &Store{fs: missingIsEmpty{files}, dir: dir}
}

type missingIsEmpty struct{ vfs.FS }

// List implements vfs.FS.
func (m missingIsEmpty) List(dir string) ([]string, error) {
	names, err := m.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}
