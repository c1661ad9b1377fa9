// Package vfs is the file system as Ursula's durable packages see it: files
// that are written at offsets, made durable by an explicit Sync, and
// directories whose entries are made durable by an explicit SyncDir.
//
// What is promised: after File.Sync returns nil, the bytes written before it
// and the file's size survive a power cut; after SyncDir returns nil, so do
// the creations, renames and removals inside that directory. Nothing else
// survives for certain, and nothing that is not yet synced is certain to be
// lost. Package faultfs implements exactly that worst case.
//
// That a file can be read does not prove that it is durable: its writer may have
// been killed, or its sync may have failed. A failed File.Sync must not be repeated
// without writing the bytes again, because Linux keeps the pages and marks them
// clean. A failed SyncDir may be repeated: ext4 and XFS refuse all further changes
// once they have failed to commit one.
//
// The package knows nothing of what the files contain.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// ErrLocked means that the lock is held, in this process or another.
var ErrLocked = errors.New("vfs: lock is held by another process")

// FS is a file system. A missing file is reported as an error for which
// errors.Is(err, fs.ErrNotExist) holds, a full disk or quota as one for which
// errors.Is(err, syscall.ENOSPC) holds. All methods may be called
// concurrently.
type FS interface {
	// Create opens a file for reading and writing. It creates the file, or truncates an existing
	// one in place.
	Create(name string) (File, error)
	// Open opens a file for reading.
	Open(name string) (File, error)
	// OpenReadWrite opens a file that exists for reading and writing.
	OpenReadWrite(name string) (File, error)
	// Remove removes a file, or a directory that is empty.
	Remove(name string) error
	// Rename renames a file within its directory, replacing any existing target.
	Rename(from, to string) error
	// MkdirAll creates a directory and its missing parents. Until their own parents are synced, a
	// power cut can remove them with their contents; see MakeDir.
	MkdirAll(dir string) error
	// List returns the names inside a directory, sorted. It leaves out LostAndFound.
	List(dir string) ([]string, error)
	// Stat returns a file's size in bytes.
	Stat(name string) (size int64, err error)
	// Age returns how long ago a file's content changed.
	Age(name string) (time.Duration, error)
	// Identify returns a text that tells a file or directory from its copies and successors. It
	// survives renames and reboots. It is empty if the file system cannot tell.
	Identify(name string) (string, error)
	// Mount returns a text that changes when the machine reboots, or a directory's file system is
	// mounted again. It is empty if the system cannot tell.
	Mount(dir string) (string, error)
	// Free returns the free space of a directory's file system.
	Free(dir string) (bytes int64, err error)
	// SyncDir makes the directory's entries durable.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on a file, creating it if necessary. It returns ErrLocked at
	// once if the lock is held. Closing the result or exiting the process releases the lock.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt and WriteAt may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteUncached is WriteAt for bytes that will not be read soon. It bypasses the page cache if
	// the system can, which takes an address, length and offset of whole blocks. No other call on
	// the file may run meanwhile.
	WriteUncached(p []byte, at int64) (int, error)
	// Allocate gives an empty file a size and the disk space for it, without writing. The file
	// reads as zeros. Not every file system supports it.
	Allocate(size int64) error
	// Sync makes the bytes and the size durable. Times and other attributes
	// need not be.
	Sync() error
	// Truncate sets the size; the file reads as zeros where it grew.
	Truncate(size int64) error
	// Size returns the size in bytes.
	Size() (int64, error)
	// Unlinked reports whether the file is known to have no name left, not even another hard link.
	Unlinked() bool
	// Exclusive reports whether the file is known not to be open elsewhere, in this process or
	// another.
	Exclusive() bool
}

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

// ReplaceFile atomically replaces a file's content, which is durable once it returns nil. Calls for
// one name must not overlap.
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

// Publish renames a complete and synced file, and makes its new name durable. After an error the
// file may have either name.
func Publish(fs FS, draft, name string) error {
	if err := fs.Rename(draft, name); err != nil {
		return err
	}
	return fs.SyncDir(filepath.Dir(name))
}

// MakeDir durably creates a directory and its missing parents. It syncs even if the directory
// exists: the process that created it may have been killed before the sync.
func MakeDir(fs FS, dir string) error {
	if err := fs.MkdirAll(dir); err != nil {
		return err
	}
	return SyncParents(fs, dir)
}

// SyncParents makes a directory's name durable, and those of the parents that MkdirAll may have
// made for it. It skips a parent that this process may not read, or whose file system is read-only
// or has no sync. MkdirAll makes no such parent, and ext4 and XFS commit a new name in it when the
// directory of that name is synced.
func SyncParents(fs FS, dir string) error {
	for dir = filepath.Clean(dir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		err := fs.SyncDir(filepath.Dir(dir))
		if errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}
