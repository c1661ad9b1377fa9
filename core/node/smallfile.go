package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"ursula/core/storage/vfs"
)

// maxSmallFile bounds what Load reads of a file, in bytes.
const maxSmallFile = 16 << 20

// Save keeps a small file of the caller's in the directory, durably and as a whole.
func (d *Directory) Save(file string, content []byte) error {
	if err := vfs.ReplaceFile(d.files, path.Join(d.dir, file), content); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}

// Load returns what Save kept, nil if there is nothing.
func (d *Directory) Load(file string) ([]byte, error) {
	content, err := vfs.ReadFile(d.files, path.Join(d.dir, file), maxSmallFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return content, nil
}
