package vfs

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
)

// ErrTooLarge says that a file has more bytes than ReadFile may return.
var ErrTooLarge = errors.New("file is too large")

// ReadFile returns the content of a file of up to limit bytes.
func ReadFile(fs FS, name string, limit int64) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.NewSectionReader(f, 0, limit+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if int64(len(content)) > limit {
		return nil, fmt.Errorf("%s: %w", name, ErrTooLarge)
	}
	return content, nil
}

// ReplaceFile gives a file new content. After a crash the file has the old content or the
// new one, and the new one once ReplaceFile has returned nil.
func ReplaceFile(fs FS, name string, content []byte) error {
	draft := name + ".tmp"
	f, err := fs.Create(draft)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return Publish(fs, draft, name)
}

// Publish renames a complete and synced file, and makes its new name durable. An error
// leaves open which of the two names the file has.
func Publish(fs FS, draft, name string) error {
	if err := fs.Rename(draft, name); err != nil {
		return err
	}
	return fs.SyncDir(filepath.Dir(name))
}
