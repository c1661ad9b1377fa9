// Package userfile rewrites files that belong to users, such as a token file.
package userfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Replace gives a file new content atomically. It follows symbolic links, and keeps the file's owner and mode, so that a
// server which reloads the file can still read it. A new file is for its owner only.
func Replace(path string, content []byte) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	draft, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(draft.Name())
	_, err = draft.Write(content)
	if err = errors.Join(err, inherit(draft, path), draft.Sync(), draft.Close()); err != nil {
		return err
	}
	return os.Rename(draft.Name(), path)
}

func inherit(draft *os.File, from string) error {
	old, err := os.Stat(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if owner, ok := old.Sys().(*syscall.Stat_t); ok {
		err = draft.Chown(int(owner.Uid), int(owner.Gid))
	}
	return errors.Join(err, draft.Chmod(old.Mode().Perm()))
}
