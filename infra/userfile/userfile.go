// Package userfile is the one way in which commands rewrite files that belong to users, such as a
// token file.
//
// Updates of a file take turns, also between processes. Readers need no lock: they see the old or
// the new content. A new file is empty for a moment, so readers must accept that. The package does
// not know what files contain.
package userfile

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/textfile"
	"ursula/core/storage/vfs"
)

const (
	// lockTimeout limits the wait for other updates.
	lockTimeout = time.Minute
	lockPause   = 10 * time.Millisecond
)

// File is a file to rewrite. Symbolic links are followed and kept. For root, the rules of
// vfs.OpenFile apply.
type File struct {
	Path string
	// Perm is the mode of a new file, before the umask. An existing one keeps its owner, mode and
	// access control list, so that a server which reloads it can still read it.
	Perm fs.FileMode
	// Secret takes all access away from everyone but the owner, also in an existing file.
	Secret bool
}

// Write replaces the content of the file.
func (f File) Write(ctx context.Context, content []byte) error {
	// The old content matters only if it is a prefix of the new one.
	readStart := func(old *os.File) ([]byte, error) { return io.ReadAll(io.LimitReader(old, int64(len(content))+1)) }
	return f.update(ctx, readStart, func([]byte) ([]byte, error) { return content, nil })
}

// Update locks the file, and replaces its content atomically and durably with the result of edit.
// If edit fails, nothing changes. For a missing file it is first tried with nil. It also gets nil
// for a pipe or device, such as /dev/stdout, to which its result is written. A file above
// textfile.MaxSize is refused.
func (f File) Update(ctx context.Context, edit func(old []byte) ([]byte, error)) error {
	return f.update(ctx, textfile.ReadOpen, edit)
}

func (f File) update(ctx context.Context, read func(*os.File) ([]byte, error), edit func([]byte) ([]byte, error)) error {
	if info, err := os.Stat(f.Path); err != nil || !info.Mode().IsRegular() || isDescriptor(f.Path) {
		content, refused := edit(nil)
		if refused != nil {
			return refused
		}
		if err == nil {
			return writeThrough(f.Path, content)
		}
	}
	locked, path, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer locked.Close()
	old, err := read(locked)
	if err != nil {
		return err
	}
	content, err := edit(bytes.Clone(old))
	if err != nil {
		return err
	}
	err = f.replace(locked, path, content)
	if cannotReplace(err) && !f.Secret && bytes.HasPrefix(content, old) {
		err = extend(path, len(old), content[len(old):])
	} else if err == nil {
		err = syncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("rewrite %s: %w", f.Path, err)
	}
	return nil
}

// isDescriptor reports whether a path names an open file of the process, which would not follow a
// replacement.
func isDescriptor(path string) bool {
	return path == "/dev/stdout" || path == "/dev/stderr" || strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/self/fd/")
}

func writeThrough(path string, content []byte) error {
	file, err := vfs.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return errors.Join(err, file.Close())
}

// lock returns the locked file and its path without links. It creates a missing file. The lock is
// on the file itself, because a separate lock file would have an owner and a mode of its own.
func (f File) lock(ctx context.Context) (locked *os.File, path string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, lockTimeout, fmt.Errorf("another process has held it for %v", lockTimeout))
	defer cancel()
	for {
		if locked, path, err = f.tryLock(); !errors.Is(err, syscall.EWOULDBLOCK) {
			return locked, path, err
		}
		if backoff.Sleep(ctx, lockPause) != nil {
			return nil, "", fmt.Errorf("lock %s: %w", f.Path, context.Cause(ctx))
		}
	}
}

// tryLock returns syscall.EWOULDBLOCK if another update has the file, or has just replaced it.
func (f File) tryLock() (*os.File, string, error) {
	// NFS locks only files that are open for writing.
	file, err := vfs.OpenFile(f.Path, os.O_RDWR|os.O_CREATE, f.Perm)
	if errors.Is(err, fs.ErrPermission) {
		if readOnly, again := os.Open(f.Path); again == nil {
			// Replacing the file takes permission for the directory only.
			file, err = readOnly, nil
		}
	}
	if err != nil {
		return nil, "", err
	}
	path, err := lockCurrent(file)
	if err != nil {
		file.Close()
		return nil, "", fmt.Errorf("lock %s: %w", f.Path, err)
	}
	return file, path, nil
}

func lockCurrent(file *os.File) (path string, err error) {
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return "", err
	}
	if path, err = filepath.EvalSymlinks(file.Name()); err != nil {
		return "", err
	}
	held, err := file.Stat()
	if err != nil {
		return "", err
	}
	current, err := os.Stat(path)
	if err == nil && !os.SameFile(held, current) {
		err = syscall.EWOULDBLOCK
	}
	return path, err
}

func (f File) replace(old *os.File, path string, content []byte) error {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	name := filepath.Base(path)
	held, err := old.Stat()
	if err != nil {
		return err
	}
	// The owner of a parent may have put a link in the directory's place, to have root create a
	// file elsewhere.
	if current, err := dir.Lstat(name); err != nil || !os.SameFile(held, current) {
		return errors.New("it was moved meanwhile")
	}
	draftName := "." + name + "." + rand.Text()[:10]
	draft, err := dir.OpenFile(draftName, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer dir.Remove(draftName)
	if err = inherit(draft, old, f.Secret); err == nil {
		_, err = draft.Write(content)
	}
	if err = errors.Join(err, draft.Sync(), draft.Close()); err != nil {
		return err
	}
	return dir.Rename(draftName, name)
}

// cannotReplace reports whether an error may still leave the file writable: its directory is
// read-only, it has another owner, or it is a mount point.
func cannotReplace(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EBUSY)
}

// extend appends to a file of a size in one write, and takes a partial write back.
func extend(path string, size int, more []byte) error {
	file, err := vfs.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	if _, err = file.Write(more); err != nil {
		err = errors.Join(err, file.Truncate(int64(size)))
	}
	return errors.Join(err, file.Sync(), file.Close())
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
